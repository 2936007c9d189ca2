FROM base
ADD looks-like.tar /kept/
ADD picture.png /unpacked/
ADD single.gz /single/

FROM base
ADD packed.tar.gz /unpacked/

FROM base
ADD packed.tar.bz2 /unpacked/

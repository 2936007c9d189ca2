FROM base
ADD packed.tar.xz /unpacked/

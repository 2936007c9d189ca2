#!/bin/sh
set -eu
echo "the catalogue has $(wc -c </data/products.json) bytes"
echo "the token for sending this report has $(wc -c </run/secrets/shop-report-token) bytes"

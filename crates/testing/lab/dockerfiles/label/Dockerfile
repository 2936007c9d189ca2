FROM base
LABEL a=1 b="two words" 'c d'="quoted name"
LABEL multi="first \
second" next=x
LABEL a=2 "com.example.vendor"="ACME Incorporated" empty=""
LABEL escaped="a \"b\" c" single='$BASE' double="$BASE"

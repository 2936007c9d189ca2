FROM 127.0.0.1:1/nothing/there:9

module verify

go 1.27.0

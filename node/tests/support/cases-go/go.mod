module conclave.example/cases

go 1.26.0

module conclave.example/cases

go 1.27.0

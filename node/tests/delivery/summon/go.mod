module summon

go 1.27.0

tool github.com/cyberark/summon/cmd

require (
	github.com/cpuguy83/go-md2man/v2 v2.0.7 // indirect
	github.com/cyberark/summon v0.11.0 // indirect
	github.com/kr/text v0.2.0 // indirect
	github.com/rogpeppe/go-internal v1.16.0 // indirect
	github.com/russross/blackfriday/v2 v2.1.0 // indirect
	github.com/urfave/cli v1.22.17 // indirect
	gopkg.in/yaml.v3 v3.0.1 // indirect
)

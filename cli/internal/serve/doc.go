// Package serve has the commands that run brokers, or that work on a broker's own files.
//
//	serve.go, flags.go, check.go       the command "serve", its flags, and --check
//	config.go, origins.go              --config, and finding the line or variable behind an error
//	reload.go, supervisor.go           SIGHUP, and notifications to systemd
//	cluster*.go, child*.go, prefix.go  the command "cluster": several brokers as child processes
//	log.go, recover.go                 commands for the data of a stopped broker
//	translate.go                       conversion of a rabbitmq.conf
package serve

// Package command is mirrormq's command line: the broker and the tools around it in one binary.
//
// serve runs a broker, and cluster runs several brokers as child processes. The other commands are
// clients. Commands that publish or consume messages, or that change queues, exchanges and
// bindings, speak AMQP 0-9-1 (--url). Commands that inspect a broker use the HTTP API (--api). log
// reads the files of a stopped broker. The clients work with RabbitMQ too, as far as it has the
// same API.
//
// One file holds one command or one concern:
//
//	main.go      signals, and the entry point of both main packages
//	app.go       the table of commands, and argument order
//	exit.go      exit codes, and errors that say what to do next
//	config.go, origins.go    --config, and which line or variable an error is about
//	serve*.go    serve, its flags, and --check
//	cluster*.go, child*.go, prefix.go   cluster
//	mistakes.go, arguments.go   errors for a wrong command line
//	completion.go, suggest*.go, shellwords.go   shell completion
//	connect.go   AMQP connections: several URLs, errors, interruption
//	publish*.go, consume.go, get.go, topology.go, output.go   AMQP commands
//	screen.go    pictures that fit a terminal
//	api.go, status*.go, queues.go, list*.go, leader.go, transfer.go, replace.go    HTTP commands
//	results.go   the output of --json
//
// All text for the user goes to standard error. Standard output carries only messages, tables and
// JSON, so that it can be piped.
package command

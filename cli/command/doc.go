// Package command is mirrormq's command line: the broker and the tools around it in one binary. It
// holds the entry point (main.go), the table of commands (app.go), the layouts of their help
// (help.go) and shell completion. The commands are in package bench and in the following five
// packages under cli/internal, which don't import each other:
//
//	serve         runs a broker or a local cluster, and reads a stopped broker's data
//	amqpcommands  publishes, consumes and declares, over AMQP
//	apicommands   inspects and changes a running cluster, over HTTP
//	rabbitmqctl   imitates RabbitMQ's tools
//	admintool     imitates rabbitmqadmin
//
// They share these packages:
//
//	brokerurl  finding a broker's AMQP port and HTTP API from --url
//	api        the client of the HTTP API
//	cmdline    parsing of the command line, and usage errors
//	help       the help of commands, 80 columns wide and in groups
//	diagnose   finding the cause of a failure
//	files      reading of the files and passwords that the user specifies
//	exit       exit codes, and errors that say what to do next
//	ui         text, tables and progress
//
// The client commands also work with RabbitMQ, as far as RabbitMQ offers the same API.
//
// All text for the user goes to standard error. Standard output carries only messages, tables and
// JSON, so that it can be piped.
package command

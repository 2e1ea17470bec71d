// Package rabbitmqctl compares RabbitMQ's command-line tools with ours. Its test makes each call in
// calls.txt on both brokers. Exit code, standard output and standard error must agree, unless
// differences.txt lists the difference with a reason. An entry that no longer applies fails the
// test too, and so does a command that RabbitMQ lists and calls.txt lacks.
//
// Run it with make rabbitmqctl, or make rabbitmqctl-short.
package rabbitmqctl

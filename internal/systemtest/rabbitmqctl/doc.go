// Package rabbitmqctl compares RabbitMQ's command-line tools with ours. Its test makes each call in
// calls.txt on both brokers. Exit code, standard output and standard error must agree, unless
// differences.txt lists the difference with a reason. The test also fails if a listed difference no
// longer exists, or if RabbitMQ lists a command that is missing from calls.txt. With RabbitMQ 4,
// differences-4.txt amends the list.
//
// Run it with make rabbitmqctl, or make rabbitmqctl-short.
package rabbitmqctl

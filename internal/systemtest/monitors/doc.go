// Package monitors checks that monitors see at MirrorMQ what they see at RabbitMQ. It gives both brokers the same
// rabbitmq.conf and the same clients. Then it compares their metrics, their HTTP answers with and without a login, the
// verdicts of Nagios's checks, and the series of Telegraf. The file "differences" lists each deliberate difference with
// its reason. Run the tests with `make suite NAME=monitors`.
package monitors

// Package beside checks that MirrorMQ and RabbitMQ answer the same requests alike. The tests run
// against MirrorMQ by default, and against RabbitMQ with `make suite NAME=rabbitmq`. For the parts of
// MQTT that RabbitMQ lacks, that suite runs mosquitto instead.
package beside

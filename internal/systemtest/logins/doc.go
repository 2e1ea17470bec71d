// Package logins plays logins by LDAP, HTTP service, token and certificate against MirrorMQ and RabbitMQ,
// from the same rabbitmq.conf. `make suite NAME=logins` runs it.
package logins

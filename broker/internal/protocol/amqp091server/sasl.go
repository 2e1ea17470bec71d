package amqp091server

import (
	"bytes"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// errCredentials is returned for a SASL response that does not hold both a user and a password.
var errCredentials = errors.New("malformed credentials")

// passwordMechanisms are offered by default, and always to links.
var passwordMechanisms = []string{loginconf.Plain, loginconf.AMQPlain}

// mechanisms returns the SASL mechanisms for this client. EXTERNAL needs a verified certificate.
func (c *connection) mechanisms() []string {
	configured := c.server.config.Mechanisms
	if _, isLink := c.socket.Conn.(inProcessConn); isLink || configured == nil {
		return passwordMechanisms
	}
	return slices.DeleteFunc(slices.Clone(configured), func(name string) bool {
		return name == loginconf.Anonymous || name == loginconf.External && c.socket.Certificate() == nil
	})
}

// credentials takes the credentials out of a SASL response. REQUIRES: the mechanism was offered.
func (c *connection) credentials(mechanism, response string) (given login.Credentials, err error) {
	given.Remote = c.socket.Conn.RemoteAddr()
	switch mechanism {
	case loginconf.Plain:
		given.User, given.Password, err = plain([]byte(response))
	case loginconf.AMQPlain:
		given.User, given.Password, err = amqplain([]byte(response))
	case loginconf.External: // As in RabbitMQ, the response is ignored.
		given.Certificate = c.socket.Certificate()
	}
	return given, err
}

// plain parses SASL PLAIN (RFC 4616): an authorization identity, a user and a password, separated by
// zero bytes. Like RabbitMQ, it rejects a non-empty authorization identity, since no user may act for
// another user.
func plain(response []byte) (user, password string, err error) {
	parts := bytes.Split(response, []byte{0})
	if len(parts) != 3 || len(parts[0]) > 0 {
		return "", "", errCredentials
	}
	return string(parts[1]), string(parts[2]), nil
}

// amqplain parses RabbitMQ's AMQPLAIN: a field table without the length prefix. The table has the
// fields LOGIN and PASSWORD.
func amqplain(response []byte) (user, password string, err error) {
	table := amqp.RawTable(response)
	named, ok := table.Lookup("LOGIN")
	if !ok {
		return "", "", errCredentials
	}
	secret, ok := table.Lookup("PASSWORD")
	if !ok {
		return "", "", errCredentials
	}
	name, ok := named.Text()
	if !ok {
		return "", "", errCredentials
	}
	word, ok := secret.Text()
	if !ok {
		return "", "", errCredentials
	}
	return string(name), string(word), nil
}

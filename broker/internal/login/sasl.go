package login

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var (
	// ErrNotOffered is wrapped by SASL.Credentials if the client has chosen a mechanism outside the offer.
	ErrNotOffered = errors.New("not among those offered to this client")
	// errMalformed is wrapped by SASL.Credentials if the response does not name one user with a password.
	errMalformed = errors.New("malformed credentials")
)

// SASL turns one client's SASL response into credentials, for every protocol that has SASL. It checks no
// password: Checker.Authenticate does that.
type SASL struct {
	Allowed     []string // the mechanisms that the operator allows, in the order of the offer
	Supported   []string // the mechanisms that the client's protocol has
	Remote      net.Addr
	Certificate *x509.Certificate  // the client's, if the TLS handshake has verified one
	Anonymous   protocolconf.Login // stands in for the login of a client that chooses ANONYMOUS
}

// Offered returns the mechanisms that this client can choose from.
func (s SASL) Offered() []string {
	var offered []string
	for _, mechanism := range s.Allowed {
		if s.canUse(mechanism) {
			offered = append(offered, mechanism)
		}
	}
	return offered
}

func (s SASL) canUse(mechanism string) bool {
	switch {
	case !slices.Contains(s.Supported, mechanism):
		return false
	case mechanism == loginconf.External:
		return s.Certificate != nil
	case mechanism == loginconf.Anonymous:
		return s.Anonymous.User != ""
	}
	return true
}

// Credentials returns the login in a client's response. A client can name any mechanism, so Credentials
// checks the offer again. Its errors never quote the response, which holds a secret.
func (s SASL) Credentials(mechanism string, response []byte) (Credentials, error) {
	if offered := s.Offered(); !slices.Contains(offered, mechanism) {
		return Credentials{}, fmt.Errorf("the authentication mechanism %.32q is %w, %q", mechanism, ErrNotOffered, offered)
	}
	given := Credentials{Remote: s.Remote, Mechanism: mechanism}
	wellFormed := true
	switch mechanism {
	case loginconf.Plain:
		given.User, given.Password, wellFormed = parsePlain(response)
	case loginconf.AMQPlain:
		given.User, given.Password, wellFormed = parseAMQPlain(response)
	case loginconf.External: // Only the certificate names the user. As in RabbitMQ, the response is ignored.
		given.Certificate = s.Certificate
	case loginconf.Anonymous:
		given.User, given.Password, given.IsImplicit = s.Anonymous.User, s.Anonymous.Password, true
	}
	if !wellFormed {
		return Credentials{}, fmt.Errorf("%s: %w", mechanism, errMalformed)
	}
	return given, nil
}

// parsePlain parses PLAIN (RFC 4616): an authorization identity, a user and a password, with zero bytes
// between them. The identity asks to act for that user. No user may act for another, so the identity must
// be empty or repeat the user. RabbitMQ accepts only the empty one.
func parsePlain(response []byte) (user, password string, ok bool) {
	parts := strings.SplitN(string(response), "\x00", 4)
	if len(parts) != 3 {
		return "", "", false
	}
	actsFor, user, password := parts[0], parts[1], parts[2]
	if actsFor != "" && actsFor != user {
		return "", "", false
	}
	return user, password, true
}

// parseAMQPlain parses RabbitMQ's AMQPLAIN: a field table without the length prefix.
func parseAMQPlain(response []byte) (user, password string, ok bool) {
	user, hasUser := textField(response, "LOGIN")
	password, hasPassword := textField(response, "PASSWORD")
	return user, password, hasUser && hasPassword
}

func textField(table amqp.RawTable, name string) (string, bool) {
	field, found := table.Lookup(name)
	if !found {
		return "", false
	}
	text, isText := field.Text()
	return string(text), isText
}

package messaging

import (
	"fmt"
	"math/big"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// checkProperties checks the same properties of a publish as RabbitMQ does: user_id and
// expiration.
func (p *Publisher) checkProperties(properties amqp.RawProperties) error {
	if properties.Flags()&(amqp.FlagExpiration|amqp.FlagUserID) == 0 {
		return nil
	}
	c := p.parts
	// A bridge is a migration's connection, which passes on other users' messages from the old broker. So it may name
	// any user, as a user with the tag "impersonator" may.
	if user, ok := properties.UserID(); ok && string(user) != c.user && !c.bridge && !c.access.IsImpersonator() {
		return amqp.PreconditionFailed("user_id property set to '%s' but authenticated user was '%s'", user, c.user).OfKind(amqp.KindWrongUserID)
	}
	if expiration, ok := properties.Expiration(); ok {
		return checkExpiration(string(expiration))
	}
	return nil
}

// maxExpiration is ten years in milliseconds, the most that RabbitMQ 3.10 accepts.
const maxExpiration = 315_360_000_000

// checkExpiration checks that an expiration is a whole number of milliseconds. The error texts are
// copied from RabbitMQ, where they contain Erlang terms from string:to_integer.
func checkExpiration(s string) error {
	// The number is an optional sign and the digits after it.
	digits := len(s)
	for i, r := range s {
		if (r < '0' || r > '9') && (i > 0 || (r != '+' && r != '-')) {
			digits = i
			break
		}
	}
	number, rest := s[:digits], s[digits:]
	n, ok := new(big.Int).SetString(number, 10)
	why := ""
	switch {
	case !ok:
		why = "no_integer"
	case rest != "":
		why = fmt.Sprintf("{leftover_string,%q}", rest)
	case n.Sign() < 0:
		why = fmt.Sprintf("{value_negative,%v}", n)
	case n.Cmp(big.NewInt(maxExpiration)) > 0:
		why = fmt.Sprintf("{value_too_large,%v}", n)
	default:
		return nil
	}
	return amqp.PreconditionFailed("invalid expiration '%s': %s", s, why)
}

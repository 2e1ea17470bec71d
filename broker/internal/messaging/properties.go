package messaging

import (
	"fmt"
	"math/big"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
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

// takeLimitHeader returns the properties without entry.WithinLimitsHeader.
func (p *Publisher) takeLimitHeader(properties amqp.RawProperties) (amqp.RawProperties, error) {
	var level uint64
	p.parts.broker.topology.View(func(s *topology.State) { level = s.FormatLevel() })
	if level < topology.LimitRuleLevel {
		return nil, amqp.PreconditionFailed("the header %s needs format level %d: %s", entry.WithinLimitsHeader, topology.LimitRuleLevel, topology.LevelAdvice)
	}
	r := &p.parts.rewriter
	return keepSmall(&r.limit, properties.AppendWithout(r.limit[:0], entry.WithinLimitsHeader)), nil
}

// rewriter changes the properties of a connection's publishes, in memory that it reuses. Each method's result is valid
// until the next call of that method. The reader owns the rewriter.
type rewriter struct {
	// Each method has a buffer of its own, because one publish may pass through all of them.
	producer, limit, reload, delay, sections []byte
}

// withoutProducer returns the properties without the producer's headers.
func (r *rewriter) withoutProducer(properties amqp.RawProperties) amqp.RawProperties {
	return keepSmall(&r.producer, queueargs.AppendWithoutProducer(r.producer[:0], properties))
}

// withNegatedDelay returns the properties with the negated value of x-delay, so that the message isn't delayed again
// when it is passed on.
func (r *rewriter) withNegatedDelay(properties amqp.RawProperties, header int64) amqp.RawProperties {
	return keepSmall(&r.delay, queueargs.AppendNegatedDelay(r.delay[:0], properties, header))
}

// withSections encodes the properties together with the sections that a client of AMQP 1.0 has sent besides the body.
func (r *rewriter) withSections(properties amqp.RawProperties, sections []byte) amqp.RawProperties {
	return keepSmall(&r.sections, entry.AppendWithSections(r.sections[:0], properties, sections))
}

// keepSmall returns the properties. It keeps their memory for reuse, unless that is too much for an idle client.
func keepSmall(kept *[]byte, properties []byte) []byte {
	if cap(properties) <= budget.Uncounted {
		*kept = properties
	}
	return properties
}

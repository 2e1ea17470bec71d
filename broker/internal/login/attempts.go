package login

import (
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// attempts counts the logins of connections. The zero value is empty.
type attempts struct {
	sync.Mutex
	byProtocol map[string]apitypes.LoginAttempts // by Credentials.Protocol
}

// count ignores the requests of the HTTP API, which name no protocol.
func (a *attempts) count(protocol string, err error) {
	if protocol == "" {
		return
	}
	a.Lock()
	defer a.Unlock()
	counts := a.byProtocol[protocol]
	counts.All++
	if err == nil {
		counts.Succeeded++
	} else {
		counts.Failed++
	}
	base.Put(&a.byProtocol, protocol, counts)
}

// Attempts returns the counts of the protocols that have had a login, under RabbitMQ's names, such as amqp091.
func (c *Checker) Attempts() (list []apitypes.LoginAttempts) {
	c.attempts.Lock()
	defer c.attempts.Unlock()
	compact := strings.NewReplacer(" ", "", "-", "")
	for protocol, counts := range base.InKeyOrder(c.attempts.byProtocol) {
		counts.Protocol = compact.Replace(strings.ToLower(protocol))
		list = append(list, counts)
	}
	return list
}

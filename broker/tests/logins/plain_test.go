package logins

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestPlainMayNameOnlyItsOwnUserAsTheAuthorizationIdentity(t *testing.T) {
	t.Parallel()
	b, address := bt.StartBroker(t, with(nil))
	bt.AddUser(t, b, ".*", ".*", ".*")

	other := bt.DialRaw(t, address)
	other.Login(bt.RawOptions{Mechanism: "PLAIN", Response: "guest\x00u\x00u"})
	other.ExpectEnd()

	bt.OpenRaw(t, address, bt.RawOptions{User: "-", Mechanism: "PLAIN", Response: "u\x00u\x00u"})
	bt.ExpectAnswer(t, b, bt.Guest, "GET", "connections", "", 200, `"user":"u"`)
}

package mqtt

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestAUserNameMayHaveColons(t *testing.T) {
	const mac = "00:1a:2b:3c:4d:5e"
	const login = "password=u user=" + mac
	usual, ignoring := start(t), startAnother(t, settings("ignore_colons_in_username=true"))
	for _, b := range []served{usual, ignoring} {
		b.put("users/"+mac, `{"password":"u","tags":""}`)
		b.put("permissions/%2f/"+mac, `{"configure":"","write":"","read":""}`)
		b.connect(login)
		b.put("vhosts/00:1a:2b:3c:4d", "")
	}
	usual.expectRefusal(5, login, "0x86")
	ignoring.connect(login)
}

func TestAFullBrokerIsUnavailable(t *testing.T) {
	b := start(t, func(c *broker.Config) { c.MaxConnections = 1 })
	b.clean()
	b.expectRefusal(3, "clean=1", "0x3")
	b.expectRefusal(4, "clean=1", "0x3")
	b.expectRefusal(5, "clean=1", quotaExceeded)
}

func TestAWillNeedsItsUsersRightsWhenItIsDue(t *testing.T) {
	b := start(t)
	watcher := b.clean().Subscribe("w:1")
	for _, revoke := range [][3]string{
		{"DELETE", "users/u"},
		{"DELETE", "permissions/%2f/u"},
		{"PUT", "topic-permissions/%2f/u", `{"exchange":"amq.topic","write":"^other","read":""}`},
	} {
		bt.AddUser(t, b.Broker, ".*", ".*", ".*")
		device := b.connect(asUser + "client=d will-retain=1" + willOn("w"))
		b.request(revoke[0], revoke[1], revoke[2])
		device.Socket.Close()
		b.connect("clean=1 client=d").Disconnect() // A will precedes this CONNACK.
		b.expectOnly(watcher, "w", "")
	}
	b.expectOnly(b.clean().Subscribe("w:1"), "w", "")
}

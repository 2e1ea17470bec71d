package stomp

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// stomp.js trims the names of headers, and other clients take the last of repeated ones.
func TestAHeaderNeverPassesForTheUserID(t *testing.T) {
	b := start(t)
	c := b.login()
	c.Do("SUBSCRIBE id:s destination:/queue/q")
	headers := amqp091.Table{"user-id": "admin", " user-id\t": "admin", "\ufeffUser-Id": "admin", "ack ": "admin", "other": "kept"}
	for _, user := range []string{"", "guest"} {
		b.amqp().Send("", "q", amqp091.Publishing{UserId: user, Headers: headers})
		f := c.Expect("MESSAGE other:kept")
		if f.Get("user-id") != user || strings.Contains(f.String(), "admin") {
			t.Errorf("got %v, want the user-id %q and no other", f, user)
		}
	}
}

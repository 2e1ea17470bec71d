package login

import (
	"net/url"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

// The suite "logins" compares the requests of each protocol with RabbitMQ's.

func TestTheClientsOfOneUserDoNotShareTheServicesAnswers(t *testing.T) {
	service := tl.NewService(t, func(kind string, f url.Values) string {
		if kind == "user" || f.Get("client_id") == "good" {
			return "allow"
		}
		return "deny"
	})
	c, _ := checkerWith(t, service.Settings())
	for _, client := range []string{"good", "bad"} {
		id, err := c.Authenticate(t.Context(), Credentials{User: "a", Password: "p", Client: client, Remote: from("127.0.0.1")})
		testsupport.Must(t, err)
		for _, q := range []Question{{Vhost: "/"}, {Vhost: "/", Kind: "queue", Name: "q"}} {
			if got := may(t, id, q); got != (client == "good") {
				t.Errorf("the client %s asks for %+v: got %t, want the opposite", client, q, got)
			}
		}
	}
}

func TestAServiceThatGivesOnlyRightsMayWantThePasswordOrNot(t *testing.T) {
	for wanted, want := range map[string]string{"guest": "accepted", "": "accepted", "other": "refused"} {
		service := tl.NewService(t, func(_ string, f url.Values) string {
			switch f.Get("password") {
			case wanted:
				return "allow"
			case "":
				return ""
			}
			return "deny"
		})
		settings := tl.With(service.Settings(), "auth_backends.1.authn", "internal")
		delete(settings, "auth_backends.2")
		c, _ := checkerWith(t, settings)
		if _, err := logIn(t, c, "guest", "guest"); answerOf(err) != want {
			t.Errorf("a service that wants the password %q: got %v, want %s", wanted, err, want)
		}
	}
}

package management

import (
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// A login session from one broker is valid on all brokers, even for HTTP requests that the broker
// carries out over AMQP. When the session ends, it ends on all brokers.
func TestLoginSessionIsValidOnEveryBroker(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	b1, b2 := c.Brokers["b1"], c.Brokers["b2"]
	bt.Request(t, b1, bt.Guest, "PUT", "users/anna", `{"password":"before","tags":"management"}`, 201)
	bt.Request(t, b1, bt.Guest, "PUT", "permissions/%2f/anna", `{"configure":"^own","write":"","read":""}`, 201)
	request := func(b *broker.Broker, method, path, text string, cookies ...*http.Cookie) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+b.HTTPAddr().String()+"/api/"+path, strings.NewReader(text))
		bt.Must(t, err)
		for _, cookie := range cookies {
			r.AddCookie(cookie)
		}
		answer, err := http.DefaultClient.Do(r)
		bt.Must(t, err)
		bt.Must(t, answer.Body.Close())
		return answer
	}
	const credentials = `{"username":"anna","password":"before"}`
	session := request(b1, "POST", "login", credentials).Cookies()
	if len(session) != 1 {
		t.Fatal("the login set no session cookie")
	}
	if other := request(b2, "POST", "login", credentials).Cookies(); len(other) != 1 || other[0].Name != session[0].Name {
		t.Errorf("another broker set the cookies %v, want the same name as %v", other, session)
	}
	if a := request(b2, "PUT", "queues/%2f/own", `{"durable":true}`, session...); a.StatusCode != http.StatusCreated {
		t.Errorf("declaring a permitted queue answered %s, want 201", a.Status)
	}
	if a := request(b2, "PUT", "queues/%2f/other", `{"durable":true}`, session...); a.StatusCode != http.StatusUnauthorized {
		t.Errorf("declaring a forbidden queue answered %s, want 401", a.Status)
	}
	bt.AwaitFormed(t, b2)
	exported := bt.Request(t, b1, bt.Guest, "GET", "definitions", "", 200)
	for how, end := range map[string]func(){
		"signing out": func() { request(b2, "DELETE", "login", "", session...) },
		"changing the password": func() {
			bt.Request(t, b1, bt.Guest, "PUT", "users/anna", `{"password":"after","tags":"management"}`, 204)
		},
		"changing the tags": func() {
			bt.Request(t, b1, bt.Guest, "POST", "definitions", strings.Replace(exported, `"management"`, `"none"`, 1), 204)
		},
		"deleting the user": func() { bt.Request(t, b1, bt.Guest, "DELETE", "users/anna", "", 204) },
	} {
		everywhere := func(when string, want int) {
			for name, b := range c.Brokers {
				if a := request(b, "GET", "whoami", "", session...); a.StatusCode != want {
					t.Errorf(bt.BrokenPromise+"whoami on broker %s, %s %s: got %s, want %d", name, when, how, a.Status, want)
				}
			}
		}
		session = request(b1, "POST", "login", credentials).Cookies()
		everywhere("before", http.StatusOK)
		end()
		everywhere("after", http.StatusUnauthorized)
		bt.Request(t, b1, bt.Guest, "POST", "definitions", exported, 204)
		everywhere("with the user imported again after", http.StatusUnauthorized)
	}
	if text := bt.Request(t, b1, bt.Guest, "GET", "definitions", "", 200); strings.Contains(text, "session") {
		t.Error("the exported definitions contain the session key")
	}
}

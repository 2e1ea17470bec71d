package brokertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Guest is the login of the default administrator.
const Guest = "guest:guest"

// AllPermissions is the request body that grants every permission in a vhost.
const AllPermissions = `{"configure":".*","write":".*","read":".*"}`

// Try sends a request to the management API as the given user ("name:password"), and returns the
// status and the body. The status is 0 if there is no answer. Any goroutine may call it.
func Try(t testing.TB, b *broker.Broker, as, method, path, body string) (int, string) {
	return Fetch(t, as, method, "http://"+b.HTTPAddr().String()+"/api/"+path, body)
}

// Fetch is like Try, but takes a full URL.
func Fetch(t testing.TB, as, method, url, body string) (int, string) {
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	user, password, _ := strings.Cut(as, ":")
	r.SetBasicAuth(user, password)
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err.Error()
	}
	return answer.StatusCode, string(text)
}

// Request is like Try, but ends the test unless the response has one of the given statuses.
func Request(t testing.TB, b *broker.Broker, as, method, path, body string, want ...int) string {
	t.Helper()
	code, text := Try(t, b, as, method, path, body)
	if !slices.Contains(want, code) {
		t.Fatalf("%s %s %.1000s: got %d %s, want status %d", method, path, body, code, text, want)
	}
	return text
}

// Get reads an object of the management API as guest.
func Get[T any](t testing.TB, b *broker.Broker, path string) T {
	t.Helper()
	return Decode[T](t, Request(t, b, Guest, "GET", path, "", 200))
}

// Queue returns a queue of the default vhost.
func Queue(t testing.TB, b *broker.Broker, name string) apitypes.Queue {
	t.Helper()
	return Get[apitypes.Queue](t, b, "queues/%2f/"+url.PathEscape(name))
}

// GroupOf returns the group that a queue is assigned to.
func GroupOf(t testing.TB, b *broker.Broker, queue string) entry.GroupID {
	t.Helper()
	return entry.GroupID(Queue(t, b, queue).Group)
}

// HasQueue reports whether a queue exists. Unlike a passive declare, it doesn't count as a use of
// the queue.
func HasQueue(t testing.TB, b *broker.Broker, name string) bool {
	code, _ := Try(t, b, Guest, "GET", "queues/%2f/"+url.PathEscape(name), "")
	return code != http.StatusNotFound
}

// AwaitEmpty waits until all messages of a queue are settled.
func AwaitEmpty(t testing.TB, b *broker.Broker, queue string) {
	t.Helper()
	wait.For(t, "queue "+queue+" to be empty", func() bool { return Queue(t, b, queue).Messages == 0 })
}

// AwaitFormed waits until a broker uses the newest format level and knows its cluster's members.
func AwaitFormed(t testing.TB, b *broker.Broker) {
	t.Helper()
	wait.For(t, "the broker to know the members and use the newest format level", func() bool { return isFormed(t, b) })
}

func isFormed(t testing.TB, b *broker.Broker) bool {
	t.Helper()
	status := Get[apitypes.Cluster](t, b, "cluster")
	return status.FormatLevel == topology.FormatLevel && status.Brokers[0].State != ""
}

// AddUser creates or changes the user "u", with the password "u" and permissions in the default vhost.
func AddUser(t testing.TB, b *broker.Broker, configure, write, read string, tags ...string) {
	t.Helper()
	Request(t, b, Guest, "PUT", "users/u", fmt.Sprintf(`{"password":"u","tags":%q}`, strings.Join(tags, ",")), 201, 204)
	Request(t, b, Guest, "PUT", "permissions/%2f/u", fmt.Sprintf(`{"configure":%q,"write":%q,"read":%q}`, configure, write, read), 201, 204)
}

// BackupOf downloads a backup from a broker over HTTP.
func BackupOf(t testing.TB, b *broker.Broker, query string) []byte {
	t.Helper()
	return []byte(Request(t, b, Guest, http.MethodGet, "backup"+query, "", 200))
}

// RestoreTo restores a backup to a broker over HTTP.
func RestoreTo(t testing.TB, b *broker.Broker, query string, saved []byte, code int) string {
	t.Helper()
	return Request(t, b, Guest, http.MethodPost, "restore"+query, string(saved), code)
}

// Decode decodes a JSON answer.
func Decode[T any](t testing.TB, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("decoding %s: %v", text, err)
	}
	return v
}

// MoveAll moves all messages from one queue to another, as the command-line tool does. It starts
// over when a request fails.
func MoveAll(t *testing.T, b *broker.Broker, from, to string) (moved int) {
	for after := "0"; t.Context().Err() == nil; {
		code, text := Try(t, b, Guest, "POST", "queues/%2f/"+from+"/messages/move", fmt.Sprintf(`{"to":%q,"after":%q}`, to, after))
		var done apitypes.Moved
		err := json.Unmarshal([]byte(text), &done)
		switch {
		case code == 0:
			t.Error(text)
			return moved
		case err != nil || code != http.StatusOK:
			after = "0"
		case done.Next != nil:
			after = *done.Next
		case done.Moved == 0 && after == "0":
			return moved
		default:
			after = "0"
		}
		moved += done.Moved
	}
	return moved
}

// AwaitDeleted waits until a queue has been deleted from a broker's registry and from its groups.
func AwaitDeleted(t *testing.T, b *broker.Broker, name string) {
	t.Helper()
	wait.For(t, name+" to be deleted", func() bool { return !HasQueue(t, b, name) })
	_, err := OpenChannel(t, Dial(t, b.AMQPAddr().String())).QueueDeclarePassive(name, false, false, false, false, nil)
	var refusal *amqp091.Error
	if !errors.As(err, &refusal) || refusal.Code != 404 {
		t.Errorf("a passive declare of queue %s returned %v, want error 404", name, err)
	}
}

package upgrade

import (
	"crypto/md5"
	"crypto/sha512"
	"errors"
	"hash"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// object is a JSON object.
type object = map[string]any

// setting is a value that an operator has set. A GET of Path must return Fields, either in an object
// or in a list that holds one object.
type setting struct {
	Path   string `json:"path"`
	Fields object `json:"fields"`
}

// set sends a setting with a PUT, and records that a GET of the same path must return the setting.
func (w *writer) set(path string, fields object) {
	w.t.Helper()
	call(w.t, "PUT", w.http(w.running[0]), path, fields, nil)
	w.manifest.Settings = append(w.manifest.Settings, setting{path, fields})
}

// policies sets a policy that limits the length of one queue, and an operator policy that limits the
// length of another queue.
func (w *writer) policies(life string) {
	policy := func(q *queue, definition object) object {
		return object{"pattern": `^(?!amq\.)` + regexp.QuoteMeta(q.name) + "$", "apply-to": "queues", "priority": 3, "definition": definition}
	}
	for _, kind := range []string{"policies", "operator-policies"} {
		letters := w.declare("/", life+".too-many."+kind, arguments{}, nil)
		q := w.declare("/", life+".shortened."+kind, arguments{}, letters)
		w.set("/api/"+kind+"/%2F/"+life, policy(q, object{"max-length": 2}))
		q.policyLength = 2
		w.publishSome(q, 3)
		awaitReady(w.t, w.channel("/"), letters.name, 1)
	}
	freed := w.declare("/", life+".policy-deleted", arguments{}, nil)
	api, path := w.http(w.running[0]), "/api/policies/%2F/deleted"
	call(w.t, "PUT", api, path, policy(freed, object{"max-length": 2}), nil)
	call(w.t, "DELETE", api, path, nil, nil)
	w.publishSome(freed, 2) // The deletion takes effect a moment later, so stay within the old limit here. Later, writer.goOn exceeds that limit.
}

// settings sets limits, topic permissions and parameters for the vhost and the users
// that writer.users created.
func (w *writer) settings(life string) {
	vhost, name := url.PathEscape(life+"/shop"), life+"-shop"
	limit := func(path, kind string, value int) {
		call(w.t, "PUT", w.http(w.running[0]), path+"/"+kind, object{"value": value}, nil)
		w.manifest.Settings = append(w.manifest.Settings, setting{path, object{"value": object{kind: value}}})
	}
	limit("/api/user-limits/"+name, "max-channels", 7)
	limit("/api/vhost-limits/"+vhost, "max-queues", 1)
	w.manifest.FullVhosts = append(w.manifest.FullVhosts, life+"/shop")

	w.set("/api/topic-permissions/"+vhost+"/"+name, object{"exchange": "amq.topic", "write": `^{username}\.`, "read": "^news"})
	w.set("/api/parameters/federation-upstream/"+vhost+"/upstream", object{"value": object{"uri": "amqp://" + w.manifest.Remote.AMQP, "expires": 60_000}})
	w.set("/api/global-parameters/"+life, object{"value": []any{"ä", 1, true}})
	w.set("/api/vhosts/"+life+"-typed", object{"description": "has quorum queues", "tags": []string{"a", "b"}, "default_queue_type": "quorum"})
	all := permission{".*", ".*", ".*"}
	call(w.t, "PUT", w.http(w.running[0]), "/api/permissions/"+life+"-typed/guest", all, nil)
	w.manifest.user("guest").Permissions[life+"-typed"] = all
}

// importedUsers imports users whose passwords are hashed with RabbitMQ's other algorithms, MD5 and
// SHA-512. Their permissions contain a regular expression with a lookahead.
func (w *writer) importedUsers(life string) {
	const salt = "salt"
	api, may := w.http(w.running[0]), permission{`^(?!amq\.).*`, ".*", ".*"}
	for algorithm, sum := range map[string]hash.Hash{"md5": md5.New(), "sha512": sha512.New()} {
		u := user{life + "-" + algorithm, "hashed by " + algorithm, []string{}, map[string]permission{"/": may}}
		sum.Write([]byte(salt + u.Password))
		call(w.t, "POST", api, "/api/definitions", object{"users": []object{{
			"name": u.Name, "tags": u.Tags, "password_hash": sum.Sum([]byte(salt)), "hashing_algorithm": "rabbit_password_hashing_" + algorithm,
		}}}, nil)
		call(w.t, "PUT", api, "/api/permissions/%2F/"+u.Name, may, nil)
		w.manifest.Users = append(w.manifest.Users, u)
	}
}

// definitions is the content of the file for --load-definitions.
const definitions = `{"queues": [{"vhost": "/", "name": "defined", "durable": true, "auto_delete": false, "arguments": {}}]}`

// writeFile writes text to a new file and returns its path, or "" if there is no text.
func writeFile(t *testing.T, text string) string {
	t.Helper()
	if text == "" {
		return ""
	}
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// deleteDefined deletes the queue that the definitions file created. The queue reappears if a
// broker forgets that it has applied the file.
func (w *writer) deleteDefined() {
	wait.Until(w.t, "the queue of the definitions file", func() error {
		return ask(w.t.Context(), "DELETE", w.http(0), "/api/queues/%2F/defined", nil, nil)
	})
	w.manifest.Gone = append(w.manifest.Gone, "defined")
}

// signIn signs in as guest, and returns the session key's hash, taken from the cookie's name. The
// cookie itself expires too soon to be kept in a data set.
func signIn(t *testing.T, address string) string {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: wait.Patience}
	response, err := client.PostForm("http://"+address+"/api/login", url.Values{"username": {"guest"}, "password": {"guest"}})
	must(t, err)
	defer response.Body.Close()
	for _, cookie := range response.Cookies() {
		if sum := regexp.MustCompile("[0-9a-f]{8}").FindString(cookie.Name); sum != "" {
			return sum
		}
	}
	t.Fatalf("signing in: %s with the cookies %v, want one with a hash in its name", response.Status, response.Cookies())
	return ""
}

// compareSettings asks every broker for the settings and the session key. It also checks that the
// vhosts' queue limits are enforced.
func (r *reader) compareSettings() {
	r.t.Helper()
	for _, address := range r.http {
		for _, s := range r.manifest.Settings {
			var answer any
			call(r.t, "GET", address, s.Path, nil, &answer)
			if list, _ := answer.([]any); len(list) == 1 {
				answer = list[0]
			}
			got, _ := answer.(object)
			for field, want := range s.Fields {
				if !reflect.DeepEqual(got[field], want) {
					r.t.Errorf("GET %s returned %v, want the field %s to be %v", s.Path, answer, field, want)
				}
			}
		}
		if want := r.manifest.SessionKey; want != "" {
			if got := signIn(r.t, address); got != want {
				r.t.Errorf("the session key has the hash %s, want %s", got, want)
			}
		}
	}
	for _, vhost := range r.manifest.FullVhosts {
		_, err := r.channel(0, vhost).QueueDeclare("one too many", true, false, false, false, nil)
		var refused *amqp091.Error
		if !errors.As(err, &refused) || refused.Code != amqp091.PreconditionFailed {
			r.t.Errorf("declaring one more queue in vhost %s returned %v, want a refusal because of the queue limit", vhost, err)
		}
	}
}

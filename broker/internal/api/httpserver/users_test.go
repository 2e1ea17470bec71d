package httpserver

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// exchange is an HTTP request and its expected response (not an AMQP exchange). The field answer is
// a substring of the expected response body, or "" if the body must be empty.
type exchange struct {
	method, path, body string
	code               int
	answer             string
}

// play sends the requests in order as the given user, and checks each response.
func play(t *testing.T, s *Server, user string, exchanges []exchange) {
	t.Helper()
	for _, e := range exchanges {
		r := withBody(request(e.method, "/api/"+e.path), e.body)
		if user != "guest" {
			r.SetBasicAuth(user, "secret")
		}
		w := serve(s, r)
		if got := body(w); w.Code != e.code || !strings.Contains(got, e.answer) || (e.answer == "") != (got == "") {
			t.Errorf("%s: %s %s %s: got %d %s, want %d %s", user, e.method, e.path, e.body, w.Code, got, e.code, e.answer)
		}
	}
}

const nothing = `{"error":"Object Not Found","reason":"Not Found"}`

// The responses match RabbitMQ 3.10.8, except that RabbitMQ crashes (500) on values that are not
// strings.
func TestUsersAreManagedAsInRabbitMQ(t *testing.T) {
	f := newFake()
	const hash = "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"
	play(t, newServer(f), "guest", []exchange{
		{"GET", "users/alice", "", 404, nothing},
		{"PUT", "users/alice", `{"password":"secret","tags":"administrator"}`, 201, ""},
		{"PUT", "users/alice", `{"password":"secret","tags":"administrator"}`, 204, ""},
		{"GET", "users/alice", "", 200, `{"name":"alice","password_hash":"`},
		{"GET", "users/alice", "", 200, `","hashing_algorithm":"rabbit_password_hashing_sha256","tags":["administrator"],"limits":{}}`},
		{"PUT", "users/bob", `{"password":"secret","tags":["management","policymaker"]}`, 201, ""},
		{"GET", "users/bob", "", 200, `"tags":["management","policymaker"]`},
		// The body has a byte-order mark and ends with CRLF, like a file saved by some editors.
		{"PUT", "users/bob", "\ufeff" + `{"password":"secret","tags":["management","policymaker"]}` + "\r\n", 204, ""},
		// A request without a password removes the password.
		{"PUT", "users/bob", `{"tags":"management"}`, 204, ""},
		{"GET", "users/bob", "", 200, `"password_hash":""`},
		{"PUT", "users/carol", `{"password":"secret"}`, 400, `{"error":"bad_request","reason":"tags_not_present"}`},
		{"PUT", "users/carol", ``, 400, "tags_not_present"},
		{"PUT", "users/dan", `{"password_hash":"","tags":""}`, 201, ""},
		{"GET", "users/dan", "", 200, `"password_hash":"","hashing_algorithm":"rabbit_password_hashing_sha256","tags":[]`},
		{"PUT", "users/eve", `{"password":"x","password_hash":"` + hash + `","tags":""}`, 400, "both_password_and_password_hash_are_provided"},
		{"PUT", "users/eve", `{"password_hash":"` + hash + `","tags":"a, b ,monitoring"}`, 201, ""},
		{"GET", "users/eve", "", 200, `"password_hash":"` + hash + `","hashing_algorithm":"rabbit_password_hashing_sha256","tags":["a","b","monitoring"]`},
		{"PUT", "users/eve", `{"password_hash":"!!!","tags":"a"}`, 400, "not_base64"},
		{"PUT", "users/eve", `{"password_hash":"` + hash + `","hashing_algorithm":"rabbit_password_hashing_sha256","tags":"a"}`, 204, ""},
		// The hashing algorithm is unsupported. RabbitMQ stores such a hash, but no login works with it.
		{"PUT", "users/eve", `{"password_hash":"` + hash + `","hashing_algorithm":"rabbit_password_hashing_sha1","tags":"a"}`, 400, "hashing_algorithm"},
		{"PUT", "users/fay", `nonsense`, 400, `"not_json"`},
		{"PUT", "users/fay", `[1]`, 400, `"not_json"`},
		{"PUT", "users/fay", `{"password":5,"tags":"a"}`, 400, "password"},
		{"PUT", "users/fay", `{"password":"x","tags":5}`, 400, "tags"},
		{"PUT", "users/fay", `{"password":"` + strings.Repeat("x", maxRequest) + `","tags":""}`, 400, "too large"},
		{"PUT", "users/fay", `{"password":"x","tags":"a","name":"gus"}`, 201, ""},
		{"GET", "users/gus", "", 404, nothing},
		{"DELETE", "users/fay", "", 204, ""},
		{"DELETE", "users/fay", "", 404, nothing},
		{"PUT", "users/a%2Fb%20c", `{"password":"x","tags":""}`, 201, ""},
		{"GET", "users/a%2Fb%20c", "", 200, `"name":"a/b c"`},
	})
	if !f.state.Users().VerifyPassword("alice", "secret") {
		t.Error("alice's hash does not match the password that was put")
	}
	var names []string
	for _, u := range get[[]object](t, newServer(f), "/api/users/") {
		names = append(names, u["name"].(string))
	}
	if got := strings.Join(names, " "); got != "a/b c admin alice bob dan eve guest" {
		t.Errorf("users: %s, want a/b c admin alice bob dan eve guest", got)
	}
	if w := serve(newServer(f), request("POST", "/api/users/fay")); w.Code != 405 || w.Header().Get("Allow") != "DELETE, GET, HEAD, OPTIONS, PUT" {
		t.Errorf("POST: %d, Allow %q, want 405 and DELETE, GET, HEAD, OPTIONS, PUT", w.Code, w.Header().Get("Allow"))
	}
}

func TestPermissionsAreManagedAsInRabbitMQ(t *testing.T) {
	f := newFake()
	f.addUser("alice", "")
	const all = `{"configure":".*","write":"^a","read":""}`
	play(t, newServer(f), "guest", []exchange{
		{"GET", "users/alice/permissions", "", 200, "[]"},
		{"GET", "users/nope/permissions", "", 404, nothing},
		{"GET", "permissions", "", 200, `[{"user":"guest","vhost":"/","configure":".*","write":".*","read":".*"}]`},
		{"GET", "permissions/%2f/guest", "", 200, `{"user":"guest","vhost":"/","configure":".*","write":".*","read":".*"}`},
		{"GET", "permissions/%2f/nope", "", 404, nothing},
		{"GET", "permissions/nope/guest", "", 404, nothing},
		{"PUT", "permissions/%2f/alice", all, 201, ""},
		{"PUT", "permissions/%2f/alice", all, 204, ""},
		{"GET", "permissions/%2f/alice", "", 200, `{"user":"alice","vhost":"/","configure":".*","write":"^a","read":""}`},
		{"PUT", "permissions/%2f/alice", `{"configure":".*","write":".*"}`, 400, `"reason":"[{key_missing,read}]"`},
		{"PUT", "permissions/%2f/alice", `{"configure":null,"write":".*","read":""}`, 400, `[{key_missing,configure}]`},
		{"PUT", "permissions/%2f/alice", `{"configure":5,"write":".*","read":".*"}`, 400, "bad_request"},
		{"PUT", "permissions/nope/alice", all, 400, `{"error":"bad_request","reason":"vhost_or_user_not_found","kind":"no_user_or_vhost"}`},
		{"PUT", "permissions/%2f/nope", all, 400, "vhost_or_user_not_found"},
		{"GET", "vhosts/%2f/permissions", "", 200, `[{"user":"alice","vhost":"/"`},
		{"GET", "vhosts/other/permissions", "", 200, `[]`},
		{"GET", "vhosts/nope/permissions", "", 404, nothing},
		{"DELETE", "permissions/%2f/alice", "", 204, ""},
		{"DELETE", "permissions/%2f/alice", "", 404, nothing},
		{"DELETE", "permissions/nope/alice", "", 404, nothing},
		{"PUT", "permissions/%2f/alice", `{"configure":"","write":"","read":"("}`, 400, `{"error":"bad_request","reason":"invalid_regexp: read: `},
	})
}

func TestVhostsAreManagedAsInRabbitMQ(t *testing.T) {
	play(t, newServer(newFake()), "guest", []exchange{
		{"PUT", "vhosts/v", "", 201, ""},
		{"GET", "vhosts/v/permissions", "", 200, `[{"user":"guest","vhost":"v","configure":".*","write":".*","read":".*"}]`},
		{"PUT", "vhosts/v", `{"description":"d","tags":"a,b"}`, 204, ""},
		{"GET", "vhosts/v", "", 200, `{"name":"v","description":"d","tags":["a","b"],"default_queue_type":"classic","metadata":{"description":"d","tags":["a","b"]},"tracing":false,`},
		{"PUT", "vhosts/v", `{}`, 204, ""},
		{"GET", "vhosts/v", "", 200, `"description":"","tags":[]`},
		{"PUT", "vhosts/v", `nonsense`, 400, "not_json"},
		{"PUT", "vhosts/v", `{"default_queue_type":"quorum","tracing":false}`, 204, ""},
		{"PUT", "vhosts/v", `{"default_queue_type":"jms"}`, 400, "default_queue_type: want classic, quorum or stream"},
		{"PUT", "vhosts/v", `{"tracing":"yes"}`, 400, "tracing: want true or false"},
		{"PUT", "vhosts/v", `{"description":"e"}`, 204, ""},
		{"GET", "vhosts/v", "", 200, `"description":"e","tags":[],"default_queue_type":"quorum"`},
		{"PUT", "vhosts/v", `{"default_queue_type":"undefined"}`, 204, ""},
		{"GET", "vhosts/v", "", 200, `"default_queue_type":"classic"`},
		{"DELETE", "vhosts/v", "", 204, ""},
		{"DELETE", "vhosts/v", "", 404, nothing},
		{"PUT", "vhosts/a%2Fb%20c", `{}`, 201, ""},
		{"GET", "vhosts/a%2Fb%20c", "", 200, `"name":"a/b c"`},
	})
}

func TestFailedChangeReturnsStatusAndReason(t *testing.T) {
	f := newFake()
	for err, want := range map[error]string{
		apitypes.Refused("the last one"):         `409 {"error":"refused","reason":"the last one"}`,
		apitypes.Invalid("too long"):             `400 {"error":"bad_request","reason":"too long"}`,
		errors.New("no majority of the brokers"): `503 {"error":"not_done","reason":"no majority of the brokers"}`,
		apitypes.NotFound("no such thing"):       `404 {"error":"Object Not Found","reason":"no such thing"}`,
	} {
		f.err = err
		w := serve(newServer(f), withBody(request(http.MethodPut, "/api/users/u"), `{"password":"x","tags":""}`))
		if got := fmt.Sprint(w.Code, " ", body(w)); got != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}

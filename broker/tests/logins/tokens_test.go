package logins

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/oauth2"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/client"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const everything = "configure:*/* write:*/* read:*/*"

func TestATokensScopesDecideOverAMQP(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, with(issuer.Settings()))
	c := connect(t, b, "", issuer.Token("app", "configure:%2F/app-* write:*/amq.topic/eu.*", tl.Claims{"long": strings.Repeat("x", 10_000)}))
	bt.Must(t, declare(t, c, "app-1"))
	expectCode(t, declare(t, c, "other"), 403, "configure access to queue 'other' in vhost '/' refused for user 'app'")
	bt.Must(t, publish(t, c, "amq.topic", "eu.fr"))
	expectCode(t, publish(t, c, "amq.topic", "us.ny"), 403, "access to topic 'us.ny'")
	bt.AddUser(t, b, "", "", "")
	bt.Request(t, b, bt.Guest, "DELETE", "users/u", "", 204) // The broker then looks for connections without a user.
	bt.Must(t, declare(t, c, "app-2"))
	_, err := dial(b, "", issuer.Token("app", "read:other/*"))
	expectCode(t, err, 530, "access to vhost '/' refused for user 'app'")
}

func TestANewTokenReplacesTheRightsAndTheExpiry(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, with(issuer.Settings()))
	c := connect(t, b, "", issuer.Token("app", everything))
	closed := c.NotifyClose(make(chan *amqp091.Error, 1))
	consume := func(queue string, noAck bool) (*amqp091.Channel, chan *amqp091.Error) {
		ch := bt.OpenChannel(t, c)
		_, err := ch.Consume(queue, "", noAck, false, false, false, nil)
		bt.Must(t, err)
		return ch, ch.NotifyClose(make(chan *amqp091.Error, 1))
	}
	bt.Must(t, declare(t, c, "kept"))
	bt.Must(t, declare(t, c, "lost"))
	bt.Must(t, publish(t, c, "amq.direct", "k"))
	kept, _ := consume("kept", false)
	replies, _ := consume(bt.ReplyTo, true)
	_, lost := consume("lost", false)

	bt.Must(t, c.UpdateSecret(issuer.Token("app", "read:*/kept"), ""))
	expectCode(t, await(t, lost), 403, "read access to queue 'lost'")
	expectCode(t, publish(t, c, "amq.direct", "k"), 403, "write access to exchange 'amq.direct'")
	if kept.IsClosed() || replies.IsClosed() {
		t.Error("a consumer that the new token allows was closed, want it open")
	}
	_ = c.UpdateSecret(issuer.Token("app", everything, tl.ExpiresIn(2*time.Second)), "") // The test fails below if this does.
	expectCode(t, await(t, closed), 320, "credential expired")

	for _, token := range []string{issuer.Token("other", everything), issuer.Token("app", "read:other/*"), "guest"} {
		expectCode(t, connect(t, b, "", issuer.Token("app", everything)).UpdateSecret(token, ""), 530, "")
	}
	bt.Must(t, connect(t, b, "guest", "guest").UpdateSecret("anything", ""))
}

// Every broker of the cluster must use the token's rights, also for a request that it gets from another.
func TestATokenNeverBorrowsTheRightsOfAnInternalNamesake(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	c := bt.StartFormedCluster(t, 3, withUncheckedOwners(issuer.Settings()))
	b1 := c.Brokers["b1"]
	bt.AddUser(t, b1, ".*", ".*", ".*", "administrator")
	bt.NewClient(t, b1).Declare("secret", nil)
	bt.NewClient(t, b1).Declare("open", nil)
	token := issuer.Token("u", "tag:policymaker read:*/open write:*/amq.default")
	session := cookie(t, call(t, b1, "", "POST", "/api/login", fmt.Sprintf(`{"username":"u","password":%q}`, token), 200, ""))
	connect(t, b1, "u", "u")
	const shovel = `{"value":{"src-uri":"amqp://","src-queue":"secret","dest-uri":"amqp://","dest-queue":"open"}}`
	for _, b := range c.Brokers {
		expectCode(t, declare(t, connect(t, b, "u", token), "new"), 403, "")
		for _, as := range []string{bearer(token), session} {
			call(t, b, as, "GET", "/api/whoami", "", 200, `"tags":["policymaker"]`)
			call(t, b, as, "GET", "/api/connections?columns=user&page=1", "", 200, `"item_count":0`)
			call(t, b, as, "GET", "/api/users", "", 401, "")
			call(t, b, as, "PUT", "/api/queues/%2f/new", "{}", 401, "configure access")
			call(t, b, as, "GET", "/api/queues/%2f/open/messages", "", 200, "")
			call(t, b, as, "GET", "/api/queues/%2f/secret/messages", "", 401, "read access")
			call(t, b, as, "POST", "/api/queues/%2f/secret/messages/move", `{"to":"open"}`, 401, "read access")
			call(t, b, as, "PUT", "/api/moves/%2f/m", `{"queue":"secret","to":"open"}`, 401, "read access")
		}
	}
	administrator := bearer(issuer.Token("u", "tag:administrator"))
	call(t, b1, bearer(token), "PUT", "/api/parameters/shovel/%2f/s", shovel, 201, "")
	c.Eventually("the shovel to be refused", func() bool {
		return strings.Contains(bt.Request(t, b1, bt.Guest, "GET", "links", "", 200), "access to queue 'secret'")
	})
	call(t, b1, administrator, "PUT", "/api/parameters/shovel/%2f/s", shovel, 204, "")
	call(t, b1, administrator, "GET", "/api/links", "", 200, `"owner":"(operator)"`)
	call(t, b1, administrator, "PUT", "/api/vhosts/new", "{}", 201, "")
	call(t, b1, administrator, "GET", "/api/permissions/new/u", "", 404, "")
	call(t, b1, bearer(token+"x"), "GET", "/api/whoami", "", 401, "not_authorized")
	call(t, b1, session+"x", "GET", "/api/whoami", "", 401, "")
}

func TestLinksAndMovesOutlastTheirOwnersLoginAndARestart(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	c := bt.StartFormedCluster(t, 3, withUncheckedOwners(issuer.Settings()))
	for _, name := range []string{"a", "b", "c"} {
		bt.NewClient(t, c.Brokers["b1"]).Declare(name, nil)
	}
	as := bearer(issuer.Token("alice", "tag:policymaker "+everything))
	const shovel = `{"value":{"src-uri":"amqp://","src-queue":"b","dest-uri":"amqp://","dest-queue":"c"}}`
	call(t, c.Brokers["b1"], as, "PUT", "/api/parameters/shovel/%2f/s", shovel, 201, "")
	c.Stop(c.Names...)
	c.Start(c.Names...)
	b := c.Brokers["b2"]
	bt.Must(t, publish(t, connect(t, b, "guest", "guest"), "", "a"))
	call(t, b, as, "PUT", "/api/moves/%2f/m", `{"queue":"a","to":"b"}`, 200, `"owner":"alice (oauth2)"`)
	bt.Next(t, bt.NewClient(t, b).Subscribe("c"))
	call(t, b, as, "GET", "/api/links", "", 200, `"owner":"alice (oauth2)"`)
}

func TestThePageSignsInThroughTheProvider(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	var challenge atomic.Value
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) != challenge.Load() {
			w.WriteHeader(http.StatusBadRequest)
		}
		_, _ = fmt.Fprintf(w, `{"access_token":%q}`, issuer.Token("alice", r.FormValue("code"), tl.ExpiresIn(time.Minute)))
	}))
	defer provider.Close()
	b, _ := bt.StartBroker(t, with(tl.With(issuer.Settings(), "management.oauth_enabled", "true", "management.oauth_client_id", "page",
		"auth_oauth2.authorization_endpoint", provider.URL, "auth_oauth2.token_endpoint", provider.URL, "management.disable_basic_auth", "true")))
	call(t, b, "", "GET", "/login/ways", "", 200, `{"password":false,"provider":true}`)
	bt.Request(t, b, bt.Guest, "GET", "whoami", "", 401)

	begun := call(t, b, "", "GET", "/login/start", "", 302, "")
	at, err := begun.Location()
	bt.Must(t, err)
	challenge.Store(at.Query().Get("code_challenge"))
	back, err := url.Parse(at.Query().Get("redirect_uri"))
	bt.Must(t, err)
	callback := back.Path + "?state=" + at.Query().Get("state") + "&code="
	call(t, b, "", "GET", callback+"tag:monitoring", "", 302, "sign-in=stale")
	call(t, b, cookie(t, begun), "GET", back.Path+"?state=other&code=tag:monitoring", "", 302, "sign-in=stale")
	call(t, b, cookie(t, begun), "GET", callback+"read:*/*", "", 302, "sign-in=untagged")
	done := call(t, b, cookie(t, begun), "GET", callback+"tag:monitoring", "", 302, `href="/"`)
	if c := done.Cookies()[1]; c.MaxAge > 60 || !c.HttpOnly {
		t.Errorf("got the cookie %v, want one that ends with the token and is hidden from scripts", c)
	}
	call(t, b, cookie(t, done), "GET", "/api/whoami", "", 200, `{"name":"alice","tags":["monitoring"],"is_internal_user":false}`)
}

type sourceFunc func() (*oauth2.Token, error)

func (f sourceFunc) Token() (*oauth2.Token, error) { return f() }

func TestTheSDKRenewsItsToken(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	b, _ := bt.StartBroker(t, with(issuer.Settings()))
	var scopes atomic.Value
	scopes.Store("read:*/*")
	c, err := client.Dial(t.Context(), "amqp://"+b.AMQPAddr().String(), client.Config{Tokens: sourceFunc(func() (*oauth2.Token, error) {
		return &oauth2.Token{AccessToken: issuer.Token("app", scopes.Load().(string)), Expiry: time.Now()}, nil
	})})
	bt.Must(t, err)
	defer c.Close(t.Context())
	if c.Declare(t.Context(), client.Queue{Name: "q"}) == nil {
		t.Error("a queue was declared with a token that only reads, want a refusal")
	}
	scopes.Store(everything)
	wait.Until(t, "the new token's rights", func() error { return c.Declare(t.Context(), client.Queue{Name: "q"}) })
	if n := c.Stats().Reconnects; n != 0 {
		t.Errorf("got %d reconnects, want none", n)
	}
}

package logins

import (
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestAServiceIsAskedOnceForEachRight(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "3600000")))
	for range 3 {
		c := connect(t, b, "shop", "secret")
		bt.Must(t, declare(t, c, "shop-1"))
		bt.Must(t, publish(t, c, "amq.topic", "shop.a"))
	}
	for kind, want := range map[string]int{"user": 1, "vhost": 1, "resource": 2, "topic": 1} {
		if got := service.Asked(kind); got != want {
			t.Errorf("got %d requests for %s, want %d", got, kind, want)
		}
	}
	c := connect(t, b, "shop", "secret")
	expectCode(t, declare(t, c, "other"), 403, "refused for user 'shop'")
	expectCode(t, publish(t, c, "amq.topic", "other"), 403, "access to topic 'other'")
}

func TestConnectedClientsOutlastAnOutageButNotARevocation(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0")))
	c := connect(t, b, "shop", "secret")
	session := cookie(t, call(t, b, "", "POST", "/api/login", `{"username":"shop","password":"secret"}`, 200, ""))
	bt.Must(t, publish(t, c, "amq.topic", "shop.a"))

	service.Set(func(string, url.Values) string { return "" })
	bt.Must(t, publish(t, c, "amq.topic", "shop.a"))
	expectCode(t, declare(t, c, "shop-new"), 403, "was not checked")
	bt.Request(t, b, "shop:secret", "GET", "whoami", "", 503)
	call(t, b, session, "GET", "/api/whoami", "", 503, "")
	bt.ExpectAnswer(t, b, bt.Guest, "POST", "login-test", `{"username":"shop","password":"secret"}`, 200, `"backend":"http","answer":"unavailable"`)

	service.Set(func(string, url.Values) string { return "deny" })
	wait.For(t, "the right to end", func() bool { return publish(t, c, "amq.topic", "shop.a") != nil }) // The answer may be late.
	call(t, b, session, "GET", "/api/whoami", "", 401, "")
}

func TestAHungServiceStallsNoPublisherAndItsLateRefusalCounts(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0", "auth_http.request_timeout", "3600000")))
	c, release := connect(t, b, "shop", "secret"), make(chan struct{})
	bt.Must(t, publish(t, c, "amq.direct", ""))
	service.Set(func(string, url.Values) string {
		<-release
		return "deny"
	})
	err := publish(t, c, "amq.direct", "")
	close(release)
	bt.Must(t, err)
	wait.For(t, "the right to end", func() bool { return publish(t, c, "amq.direct", "") != nil })
}

func TestASlowServiceHoldsUpOnlyItsOwnClient(t *testing.T) {
	t.Parallel()
	var waiting atomic.Bool
	release := make(chan struct{})
	service := tl.NewService(t, func(kind string, fields url.Values) string {
		if fields.Get("name") == "shop-slow" {
			waiting.Store(true)
			<-release
		}
		return tl.Shop(kind, fields)
	})
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_http.request_timeout", "3600000")))
	slow, declared := bt.OpenChannel(t, connect(t, b, "shop", "secret")), make(chan error)
	go func() {
		_, err := slow.QueueDeclare("shop-slow", true, false, false, false, nil)
		declared <- err
	}()
	wait.For(t, "the service to be asked", waiting.Load)
	for _, err := range []error{declare(t, connect(t, b, "guest", "guest"), "q"), declare(t, connect(t, b, "shop", "secret"), "shop-1")} {
		if err != nil {
			t.Errorf("another client got %v, want its queue", err)
		}
	}
	close(release)
	bt.Must(t, <-declared)
}

// refusing returns tl.Shop with the tag policymaker. It gives the answer to all questions of one kind.
func refusing(refused, answer string) tl.Decide {
	return func(kind string, fields url.Values) string {
		switch usual := tl.Shop(kind, fields); {
		case kind == refused:
			return answer
		case kind == "user" && usual != "deny":
			return "allow policymaker"
		default:
			return usual
		}
	}
}

func TestAConnectionLosesItsRightsWithItsVhost(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0")))
	c := connect(t, b, "shop", "secret")
	service.Set(refusing("vhost", ""))
	bt.Must(t, declare(t, c, "shop-1"))
	service.Set(refusing("vhost", "deny"))
	wait.For(t, "the right to end", func() bool { return publish(t, c, "amq.direct", "") != nil })
	expectCode(t, declare(t, c, "shop-1"), 403, "access to vhost '/' refused")
	service.Set(tl.Shop)
	bt.Must(t, declare(t, c, "shop-1"))
}

func TestALinkStopsWhenTheServiceRevokesItsOwnersRight(t *testing.T) {
	t.Parallel()
	for kind, reason := range map[string]string{"resource": "access to queue 'shop-a'", "vhost": "vhost"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			service := tl.NewService(t, refusing("", ""))
			b, address := bt.StartBroker(t, withUncheckedOwners(tl.With(service.Settings(), "auth_cache.cache_ttl", "100")))
			bt.AwaitFormed(t, b)
			guest := connect(t, b, "guest", "guest")
			// The destination logs in as guest, so only the source can notice the revocation.
			shovel := `{"value":{"src-uri":"amqp://","src-queue":"shop-a","dest-uri":"amqp://guest:guest@` + address + `","dest-queue":"shop-b"}}`
			bt.Request(t, b, "shop:secret", "PUT", "parameters/shovel/%2f/s", shovel, 201)
			awaitLink := func(state, reason string) {
				wait.For(t, "a link that is "+state, func() bool {
					bt.Must(t, publish(t, guest, "", "shop-a")) // A link checks its rights before each batch.
					links := bt.Get[[]apitypes.Link](t, b, "links")
					return len(links) == 1 && links[0].State == state && strings.Contains(links[0].Reason, reason)
				})
			}
			awaitLink(apitypes.LinkRunning, "")
			service.Set(refusing(kind, "deny"))
			awaitLink(apitypes.LinkTerminated, reason)
		})
	}
}

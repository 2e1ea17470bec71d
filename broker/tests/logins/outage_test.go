package logins

import (
	"errors"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestTheAPITakesNoOutageForARefusal(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0")))
	bt.AwaitFormed(t, b)
	bt.Must(t, declare(t, connect(t, b, "guest", "guest"), "shop-a"))
	both := []string{"PUT queues/%2f/shop-b", "DELETE queues/%2f/shop-a/contents", "GET queues/%2f/shop-a/messages"}
	for kind, requests := range map[string][]string{
		"resource": both,
		"vhost":    append(both, "GET queues", "GET queues/%2f", "GET overview", "GET vhosts", "GET exchanges", "GET whoami/permissions"),
	} {
		service.Set(refusing(kind, ""))
		for _, request := range requests {
			method, path, _ := strings.Cut(request, " ")
			bt.ExpectAnswer(t, b, "shop:secret", method, path, `{"durable":true}`, 503, "the backend http is unavailable")
		}
	}
}

// mqtt.js never reconnects after a CONNACK that refuses it.
func TestMQTTTakesNoOutageForARefusal(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(service.Settings()), func(c *broker.Config) { c.MQTT = "127.0.0.1:0" })
	bt.AwaitFormed(t, b)
	for _, kind := range []string{"user", "vhost"} {
		service.Set(refusing(kind, ""))
		c := mqtttest.Dial(t, b.Addr("mqtt").String(), 4)
		c.Send("CONNECT clean=1 user=shop password=secret")
		c.ExpectEnd()
	}
}

func TestAMoveWaitsForItsOwnersBackend(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"vhost", "resource"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			service := tl.NewService(t, tl.Shop)
			b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0")))
			bt.AwaitFormed(t, b)
			guest := connect(t, b, "guest", "guest")
			bt.Must(t, errors.Join(declare(t, guest, "shop-a"), declare(t, guest, "shop-b"), publish(t, guest, "", "shop-a")))
			bt.Must(t, guest.Close()) // The alarm would block a connection that has published.
			await := func(what string, is func(apitypes.Move) bool) {
				wait.For(t, "the move to "+what, func() bool { return is(bt.Get[apitypes.Move](t, b, "moves/%2f/m")) })
			}
			bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1000000000000000000}}`, 204) // The alarm holds the move.
			bt.Request(t, b, "shop:secret", "PUT", "moves/%2f/m", `{"queue":"shop-a","to":"shop-b"}`, 200)
			service.Set(refusing(kind, ""))
			await("name the backend", func(m apitypes.Move) bool { return strings.Contains(m.Waiting, "the backend http is unavailable") })
			bt.Request(t, b, bt.Guest, "PUT", "broker/settings", `{"disk_free_limit":{"bytes":1}}`, 204)
			service.Set(tl.Shop)
			await("finish", func(m apitypes.Move) bool { return m.State == apitypes.MoveFinished && m.Moved == 1 })
		})
	}
}

func TestAMetricSaysThatABackendIsDown(t *testing.T) {
	t.Parallel()
	service := tl.NewService(t, tl.Shop)
	b, _ := bt.StartBroker(t, with(tl.With(service.Settings(), "auth_cache.cache_ttl", "0")))
	for _, step := range []struct {
		answer string
		status int
		want   string
	}{{"deny", 401, "0"}, {"", 503, "1"}, {"allow management", 200, "0"}} {
		service.Set(refusing("user", step.answer))
		bt.Request(t, b, "shop:secret", "GET", "whoami", "", step.status)
		call(t, b, "", "GET", "/metrics", "", 200, `mirrormq_login_backend_down{backend="http"} `+step.want)
	}
}

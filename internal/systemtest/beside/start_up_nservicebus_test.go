package beside

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// NServiceBus.RabbitMQ refuses to start unless its queue has the delivery limit that it takes for "none".
const (
	limitOf10 = -1      // up to version 10.1.4
	limitOf11 = 100_000 // from version 10.1.5 on
)

// TestStartUpOfNServiceBus follows NServiceBus.RabbitMQ 9.2.3, 10.1.4 and 11.2.1.
func TestStartUpOfNServiceBus(t *testing.T) {
	s := start(t).starter()
	s.expectBasicChallenge()
	s.checkNServiceBusRequirements(s.userWith("management"))
	api := s.userWith("policymaker")
	major := s.checkNServiceBusRequirements(api)
	for i, c := range []struct {
		wanted int64
		policy string // the kind of policy that the queue has before the start
		limit  int64  // of that policy
		starts bool
	}{
		{limitOf10, "", 0, true},
		{limitOf11, "", 0, true},
		{limitOf10, "nsb", limitOf10, true},
		{limitOf11, "nsb", limitOf10, true},
		{limitOf11, "nsb", limitOf11, true},
		{limitOf10, "own", -1, true},
		{limitOf10, "own", 5, false},
		{limitOf11, "own", 5, false},
	} {
		if c.limit < 0 && *onRabbitMQ && !onRabbitMQ4() {
			continue // Negative limits came with RabbitMQ 4.
		}
		queue := fmt.Sprint("Sales", i)
		if c.policy != "" {
			s.must(s.limitDeliveries(api, c.policy, queue, c.limit))
		}
		s.queue(queue, lasting, amqp091.Table{"x-queue-type": "quorum"})
		if err := s.checkDeliveryLimit(api, queue, c.wanted, major); (err == nil) != c.starts {
			t.Errorf("%+v: the check returned %v", c, err)
		}
	}

	// Version 9 asks over AMQP instead.
	if major, minor := s.version(); (major == 3 && minor < 10) || major < 3 {
		t.Errorf("the server's version is %d.%d, want at least 3.10", major, minor)
	}
	s.queue("nsb.v2.verify-stream-flag-enabled", lasting, amqp091.Table{"x-queue-type": "stream"})

	s.delayChain(func(bit int) string { return fmt.Sprintf("nsb.v2.delay-level-%02d", bit) }, "nsb.v2.delay-delivery")
	s.bind("Sales0", "#.Sales0", "nsb.v2.delay-delivery")
	s.works("nsb.v2.delay-level-00", inOneSecond()+"Sales0", "Sales0", nil)
}

// expectBasicChallenge checks the answer to a request without a password. .NET sends its password only after it.
func (a asked) expectBasicChallenge() {
	client := http.Client{Timeout: wait.Patience, Transport: &http.Transport{DisableKeepAlives: true}}
	address, err := url.Parse(a.url + "/api/overview")
	a.must(err)
	address.User = nil
	answer, err := client.Get(address.String())
	a.must(err)
	defer answer.Body.Close()
	testsupport.ExpectText(a, "the challenge", fmt.Sprint(answer.StatusCode, " ", answer.Header.Get("WWW-Authenticate")), "401 Basic")
}

// checkNServiceBusRequirements returns the broker's major version.
func (a asked) checkNServiceBusRequirements(api systemtest.API) int {
	overview := a.read(api, "overview")
	major, minor := a.parseVersion(overview.Get("rabbitmq_version").Str)
	if (major == 3 && minor < 10) || major < 3 {
		a.Errorf("%s: the version is %d.%d, want at least 3.10", api.User, major, minor)
	}
	if got := overview.Get("disable_stats"); got.Type != gjson.False {
		a.Errorf("%s: disable_stats is %q, want false", api.User, got.Raw)
	}
	if got := a.read(api, "feature-flags").Get(`#(name=="stream_queue").state`).Str; got != "enabled" {
		a.Errorf("%s: the flag stream_queue is %q, want enabled", api.User, got)
	}
	return major
}

func (a asked) limitDeliveries(api systemtest.API, prefix, queue string, limit int64) error {
	return api.Call(a.Context(), "PUT", "policies/%2F/"+prefix+"."+queue+".delivery-limit", map[string]any{
		"pattern": "^" + regexp.QuoteMeta(queue) + "$", "apply-to": "queues", "definition": map[string]any{"delivery-limit": limit},
	}, nil)
}

// checkDeliveryLimit returns why an endpoint would not start. It also sets the policy that NServiceBus would set.
func (a asked) checkDeliveryLimit(api systemtest.API, queue string, wanted int64, major int) error {
	var q gjson.Result
	wait.For(a, "the queue's effective policy", func() bool {
		q = a.read(api, "queues/%2F/"+queue)
		return q.Get("effective_policy_definition").IsObject()
	})
	if q.Get("type").Str != "quorum" || !q.Get("arguments").IsObject() {
		a.Fatalf("got %s, want a quorum queue with arguments", q.Raw)
	}
	limit, policy := limitAsRead(q, wanted), q.Get("policy").Str
	isLeftOver := limit == limitOf10 && strings.HasPrefix(policy, "nsb.")
	switch {
	case limit == wanted:
		return nil
	case policy != "" && !isLeftOver:
		return fmt.Errorf("the policy %s sets the limit %d", policy, limit)
	case major < 4:
		return errors.New("the limit needs a policy, and the broker is too old for it")
	}
	return a.limitDeliveries(api, "nsb", queue, wanted)
}

// limitAsRead returns the limit that NServiceBus takes a queue without x-delivery-limit to have.
func limitAsRead(q gjson.Result, none int64) int64 {
	told, byPolicy := q.Get("delivery_limit"), q.Get("effective_policy_definition.delivery-limit")
	switch {
	case told.Str == "unlimited":
		return -1
	case told.Exists():
		return told.Int()
	case byPolicy.Exists():
		return max(byPolicy.Int(), 0) // It follows RabbitMQ 3, for which a negative limit is 0.
	}
	return none
}

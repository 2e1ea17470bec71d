package policies

import (
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestWithoutEffectListsIgnoredSettings(t *testing.T) {
	p := Policy{Definition: amqp.Table{"ha-mode": "all", "ha-sync-mode": "manual", "max-length": int64(1), "federation-upstream": "x"}}
	if got := p.WithoutEffect(); !strings.HasPrefix(got, "ha-sync-mode: ") || strings.Contains(got, "; ") {
		t.Errorf("WithoutEffect is %q, want only ha-sync-mode", got)
	}
}

func TestNewerOperatorPolicyKeysAreAccepted(t *testing.T) {
	for _, definition := range []amqp.Table{
		{"overflow": "reject-publish", "queue-version": int64(2)},
		{"ha-mode": "exactly", "ha-params": int64(2), "ha-sync-mode": "automatic"},
		{"target-group-size": int64(3)},
		{"delivery-limit": int64(-1)},
	} {
		p := Policy{Operator: true, ApplyTo: "queues", Definition: definition}
		if problem := Check(&p); problem != "" {
			t.Errorf("the definition %v is refused with %s, want it accepted", definition, problem)
		}
	}
}

// The lists are the "unsupported_policies" of RabbitMQ 4.2.5's queue types.
func TestPoliciesSkipTheQueueTypesThatRabbitMQSkips(t *testing.T) {
	const streams = "max-age stream-max-segment-size-bytes initial-cluster-size "
	for queueType, skipped := range map[string]string{
		"classic": streams + "delivery-limit dead-letter-strategy max-in-memory-length max-in-memory-bytes target-group-size",
		"quorum":  streams + "queue-mode ha-mode ha-params ha-sync-mode ha-promote-on-shutdown ha-promote-on-failure queue-master-locator",
	} {
		for _, a := range catalogue.All() {
			if a.PolicyKey == "" {
				continue
			}
			p := Policy{ApplyTo: "all", Definition: amqp.Table{a.PolicyKey: 1}}
			p.Revise()
			compiled, _ := newPolicy(p)
			if want := !slices.Contains(strings.Fields(skipped), a.PolicyKey); compiled.appliesTo(queueType) != want {
				t.Errorf("%s applies to a %s queue: %t, want %t", a.PolicyKey, queueType, !want, want)
			}
		}
	}
}

func TestWhichPoliciesApplyToAStream(t *testing.T) {
	for _, c := range []struct {
		applyTo, key string
		want         bool
	}{
		{"streams", "max-age", true}, {"queues", "max-length-bytes", true}, {"all", "queue-leader-locator", true},
		{"all", "consumer-timeout", true}, {"all", "federation-upstream", true}, {"classic_queues", "max-length-bytes", false},
		{"streams", "message-ttl", false}, {"queues", "overflow", false}, {"queues", "message-deduplication", false},
	} {
		p, err := newPolicy(Policy{ApplyTo: c.applyTo, Definition: amqp.Table{c.key: int64(1)}})
		if err != nil || p.appliesTo("stream") != c.want {
			t.Errorf("a policy for %s with %s: want applies = %v (error %v)", c.applyTo, c.key, c.want, err)
		}
	}
}

package topology

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func takes(a *catalogue.Argument, queueType string) bool {
	return len(a.Types) == 0 || slices.Contains(a.Types, queueType)
}

// A row is written by hand, and the zero value of a forgotten field would let every value pass.
func TestEveryRowOfTheCatalogueIsComplete(t *testing.T) {
	for _, a := range catalogue.All() {
		if len(a.Of) == 0 || (a.PolicyKey != "" && a.PolicyRefusal == "" && a.PolicyKey != "ha-params") ||
			(a.Needs != "" && catalogue.Named(a.Needs) == nil) || (a.NoEffect != "" && !a.Ignored) || (a.Flag == "") != (a.Usage == "") {
			t.Errorf("want a column, a PolicyRefusal for a key, a known Needs, Ignored with NoEffect and a Usage for a flag: %+v", a)
		}
	}
}

// samples returns values that the catalogue allows, and values that it forbids.
func samples(a *catalogue.Argument) (good, bad []any) {
	for _, choice := range a.Choices {
		good = append(good, choice)
	}
	switch {
	case a.Kind == catalogue.Boolean:
		return []any{true, false}, []any{"yes"}
	case a.Kind == catalogue.Choice:
		return good, []any{"other"}
	case !a.Kind.IsNumber() && good == nil:
		return []any{"text"}, []any{true}
	case !a.Kind.IsNumber():
		return good, []any{true}
	case a.Max != nil:
		return []any{a.Min, *a.Max}, []any{a.Min - 1, *a.Max + 1}
	case a.Min < 0:
		return []any{a.Min}, nil
	}
	return []any{a.Min, int64(1 << 40)}, []any{a.Min - 1}
}

// declares reports whether a new queue or exchange accepts the value.
func declares(a *catalogue.Argument, of string, v any) bool {
	arguments := amqp.Table{"x-dead-letter-exchange": "dlx", deduplicationArgument: true}
	if of == catalogue.Exchange {
		arguments[a.Name] = v
		return CheckNewExchange(&Exchange{Name: "x", Kind: append(slices.Clone(a.Types), "direct")[0], Arguments: arguments}) == nil
	}
	if !takes(a, "classic") {
		arguments["x-queue-type"] = a.Types[0]
	}
	if arguments["x-queue-type"] == "stream" || v == "stream" {
		arguments = amqp.Table{"x-queue-type": "stream"}
	}
	arguments[a.Name] = v
	return CheckNewQueue(&Queue{Name: "q", Durable: true, Arguments: arguments}) == nil
}

func TestBrokerAcceptsExactlyTheValuesOfTheCatalogue(t *testing.T) {
	for _, a := range catalogue.All() {
		good, bad := samples(a)
		for _, v := range good {
			if a.PolicyKey != "" && !fieldvalue.SuitsPolicy(a, v) {
				t.Errorf("a policy refuses %s = %v, which the catalogue allows", a.PolicyKey, v)
			}
		}
		for _, of := range a.Of {
			for _, v := range good {
				if a.Name != "" && !declares(a, of, v) {
					t.Errorf("a new %s refuses %s = %v, which the catalogue allows", of, a.Name, v)
				}
			}
			checked := a.Name != "" && !a.Ignored && a.Name != "x-queue-master-locator" // RabbitMQ takes any locator.
			for _, v := range bad {
				if checked && declares(a, of, v) {
					t.Errorf("a new %s accepts %s = %v, which the catalogue forbids", of, a.Name, v)
				}
			}
		}
	}
}

// Release 0.7.0 would ignore the key, and confirm at the former quorum.
func TestAPolicySetsTheAckQuorumOnlyOnceAllBrokersKnowTheKey(t *testing.T) {
	for level, isRefused := range map[uint64]bool{QuorumPolicyLevel - 1: true, QuorumPolicyLevel: false} {
		s := New()
		s.formatLevel = level
		if problem := CheckQuorumSetting(s, amqp.Table{"ack-quorum": "all"}); (problem != "") != isRefused {
			t.Errorf("at level %d the problem is %q, want a refusal: %t", level, problem, isRefused)
		}
		if problem := CheckQuorumSetting(s, amqp.Table{"max-length": int64(1)}); problem != "" {
			t.Errorf("at level %d another key is refused: %s", level, problem)
		}
	}
}

package topology

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func takes(a *catalogue.Argument, queueType string) bool {
	return len(a.Types) == 0 || slices.Contains(a.Types, queueType)
}

func TestCatalogueHasEveryArgumentAndPolicyKey(t *testing.T) {
	for _, name := range slices.Concat(comparedClassic, comparedQuorum, uncompared, []string{hashOnArgument, "alternate-exchange"}) {
		if catalogue.Named(name) == nil {
			t.Errorf("the catalogue lacks the argument %s", name)
		}
	}
	for _, r := range argumentRules {
		if a := catalogue.Named(r.name); a == nil || takes(a, "classic") != r.classic || takes(a, "quorum") != r.quorum {
			t.Errorf("%s: the catalogue has %+v, want classic %t and quorum %t", r.name, a, r.classic, r.quorum)
		}
	}
	for _, r := range policyRules {
		a, p := catalogue.OfPolicyKey(r.name), Policy{Definition: amqp.Table{r.name: 1}}
		if a == nil || a.OperatorPolicy != r.operator || p.WithoutEffect() != "" && !a.Ignored {
			t.Errorf("%s: the catalogue has %+v, want operator %t, and ignored if %q is a reason", r.name, a, r.operator, p.WithoutEffect())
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
		arguments["x-queue-type"] = "quorum"
	}
	arguments[a.Name] = v
	return CheckNewQueue(&Queue{Name: "q", Durable: true, Arguments: arguments}) == nil
}

func TestBrokerAcceptsExactlyTheValuesOfTheCatalogue(t *testing.T) {
	for _, a := range catalogue.All() {
		good, bad := samples(&a)
		rule := policyRuleOf(a.PolicyKey)
		if a.PolicyKey != "" && rule == nil {
			t.Errorf("no policy takes the catalogue's key %s", a.PolicyKey)
		}
		for _, v := range good {
			if rule != nil && !rule.valid(v) {
				t.Errorf("a policy refuses %s = %v, which the catalogue allows", a.PolicyKey, v)
			}
		}
		for _, of := range a.Of {
			for _, v := range good {
				if a.Name != "" && !declares(&a, of, v) {
					t.Errorf("a new %s refuses %s = %v, which the catalogue allows", of, a.Name, v)
				}
			}
			checked := a.Name != "" && !a.Ignored && a.Name != "x-queue-master-locator" // RabbitMQ takes any locator.
			for _, v := range bad {
				if checked && declares(&a, of, v) {
					t.Errorf("a new %s accepts %s = %v, which the catalogue forbids", of, a.Name, v)
				}
			}
		}
	}
}

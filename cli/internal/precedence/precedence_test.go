package precedence

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func TestAPolicyLosesToALowerArgumentOrOperatorPolicy(t *testing.T) {
	limit := func(key, value string) values { return values{key: []byte(value)} }
	byOverride, byArgument, byOperator := losers([]object{
		{Name: "plain"},
		{Name: "overridden", Arguments: limit("x-max-length", "2"), Overrides: limit("max-length", "20")},
		{Name: "lower", Arguments: limit("x-max-length", "2")},
		{Name: "equal", Arguments: limit("x-max-length", "10")},
		{Name: "higher", Arguments: limit("x-max-length", "100")},
		{Name: "stream", Type: "stream", Arguments: limit("x-max-length", "2")},
		{Name: "bounded", Operator: "bound", Effective: limit("max-length", "5")},
	}, catalogue.Queue, "max-length", "10")
	if !slices.Equal(byOverride, []string{"overridden keeps 20"}) {
		t.Errorf("the policy loses to the overrides of %q, want only the queue overridden", byOverride)
	}
	if !slices.Equal(byArgument, []string{"lower keeps 2"}) || !slices.Equal(byOperator, []string{"bounded keeps 5"}) {
		t.Errorf("the policy loses to %q and to %q, want only the queues lower and bounded", byArgument, byOperator)
	}
}

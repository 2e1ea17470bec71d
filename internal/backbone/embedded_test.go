package backbone

import "testing"

// Restarting the server breaks all links, so one check must not trigger it: a broker whose routes
// have just closed, as after a pause, is about to be redialed.
func TestABrokerIsForgottenOnlyWhereItStaysSo(t *testing.T) {
	var r inRow
	for i, c := range []struct {
		name string
		want int
	}{{"", 0}, {"b2", 1}, {"", 0}, {"b2", 1}, {"b2", 2}, {"b3", 1}, {"b2", 1}, {"b2", 2}, {"b2", 3}, {"b2", deadChecks}, {"b2", deadChecks + 1}} {
		if got := r.found(c.name); got != c.want {
			t.Errorf("check %d, %q: found %d times in a row, want %d", i, c.name, got, c.want)
		}
	}
}

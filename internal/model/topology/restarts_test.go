package topology

import "testing"

func TestTransientExchangesAreDeletedOncePerRestart(t *testing.T) {
	d := newDriver(t)
	declare := func(name string, durable bool) {
		d.declareExchange(Exchange{Name: name, Kind: "topic", Durable: durable})
	}
	declare("kept", true)
	declare("gone", false)
	if r := d.do(AppendForgetTransient(nil, 0)); r.Code != OK || d.state.HasTransient() || d.state.Exchange("/", "kept") == nil || d.state.Restarts() != 1 {
		t.Errorf("the result is %v, Restarts is %d and HasTransient is %v; want ok, 1, and only durable exchanges left", r.Code, d.state.Restarts(), d.state.HasTransient())
	}
	declare("gone", false)
	d.restart()
	if r := d.do(AppendForgetTransient(nil, 0)); r.Code != Exists || d.state.Exchange("/", "gone") == nil {
		t.Errorf("repeating the op returned %v, want Exists, and want the newly declared exchange to be kept", r.Code)
	}
}

package topology

import "testing"

func TestAMovesRecordChangesOnlyFromItsLatestValue(t *testing.T) {
	d := newLinkDriver(t)
	d.do(AppendPutParameter(nil, Parameter{Vhost: "/", Component: MoveComponent, Name: "m", Value: "1"}))
	first := d.state.Move("/", "m")
	d.do(AppendUpdateMove(nil, first, "2"))
	d.do(AppendUpdateMove(nil, first, "3"))
	if got := d.state.Move("/", "m").Value; got != "2" {
		t.Errorf("after two updates from the same value, the record is %s, want the first update's 2", got)
	}
}

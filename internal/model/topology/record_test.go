package topology

import "testing"

func TestAMovesRecordChangesOnlyFromItsLatestValue(t *testing.T) {
	d := newLinkDriver(t)
	d.do(AppendPutParameter(nil, Parameter{Vhost: "/", Component: RecordComponent, Name: "m", Value: "1"}))
	first := d.state.Record("/", "m")
	d.do(AppendSwapRecord(nil, first, "2"))
	d.do(AppendSwapRecord(nil, first, "3"))
	if got := d.state.Record("/", "m").Value; got != "2" {
		t.Errorf("after two updates from the same value, the record is %s, want the first update's 2", got)
	}
}

package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

func TestAMovesRecordChangesOnlyFromItsLatestValue(t *testing.T) {
	d := newLinkDriver(t)
	d.do(AppendPutParameter(nil, parameters.Parameter{Vhost: "/", Component: parameters.RecordComponent, Name: "m", Value: "1"}))
	first := d.state.Parameters().Record("/", "m")
	d.do(AppendSwapRecord(nil, first, "2"))
	d.do(AppendSwapRecord(nil, first, "3"))
	if got := d.state.Parameters().Record("/", "m").Value; got != "2" {
		t.Errorf("after two updates from the same value, the record is %s, want the first update's 2", got)
	}
}

package clusters

import (
	"encoding/json"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestABrokerWaitsToStopUnlessAllOthersStopToo(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	check := func(name string) (check apitypes.StopCheck) {
		bt.Must(t, json.Unmarshal([]byte(bt.Request(t, c.Brokers[name], bt.Guest, "POST", "broker/stop-check", "", 200)), &check))
		return check
	}
	expectWait := func(when string) {
		t.Helper()
		if got := check("b1"); got.Obstacle == "" {
			t.Errorf("%s, b1 got %+v, want an obstacle", when, got)
		}
		c.Eventually("b1 to be told to wait "+when, func() bool { return !check("b1").Final })
	}
	mayStop := func() bool { return check("b1") == apitypes.StopCheck{} }

	c.Eventually("b1 to be dispensable", mayStop)
	bt.Request(t, c.Brokers["b3"], bt.Guest, "PUT", "broker/settings", `{"clients":"stopped"}`, 204)
	expectWait("while b3 is drained")
	c.Stop("b3")
	expectWait("while b3 is down")
	c.Start("b3") // The drain has ended with the process.
	c.Eventually("b1 to be dispensable again", mayStop)

	c.Stop("b3")
	c.Eventually("b2 to give up, since b1 waits too", func() bool { return check("b1").Obstacle != "" && check("b2").Final })
	c.Stop("b2")
	c.Eventually("the last broker to give up", func() bool { return check("b1").Final })
}

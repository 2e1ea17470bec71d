package mqttserver

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// smallStore has room for 100 bytes of sessions.
type smallStore struct{ localStore }

func (smallStore) MQTTLimits() mqttstate.Limits { return mqttstate.Limits{Sessions: 100} }

func TestASessionMustFitTheLimit(t *testing.T) {
	q := quota{smallStore{localStore{state: topology.New()}}}
	testsupport.Must(t, q.checkRoom(true, 100))
	if err := q.checkRoom(true, 101); !mqttsessions.IsRefusal(err) {
		t.Errorf("got %v, want a refusal", err)
	}
}

package listeners

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestAWaitingBrokerListsOnlyItsOpenPorts(t *testing.T) {
	s, err := Open(Config{Network: network.Real{}, Addresses: map[Kind]string{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0"}}, Certificates{})
	testsupport.Must(t, err)
	defer s.Close()
	s.Refuse()
	if open := s.Describe("b1"); len(open) != 1 || open[0].Protocol != "http" {
		t.Errorf("the listeners are %+v, want only that for HTTP", open)
	}
}

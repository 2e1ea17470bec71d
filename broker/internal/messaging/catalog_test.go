package messaging

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
)

func TestACatalogSeesOnlyItsVhost(t *testing.T) {
	metadata := &fakes.Backend{Topology: fakes.WithQueue(t, "q")}
	for vhost, want := range map[string]bool{"/": true, "other": false} {
		if got := (Catalog{metadata, vhost}).HasQueue("q"); got != want {
			t.Errorf("the vhost %q has the queue: %t, want %t", vhost, got, want)
		}
	}
}

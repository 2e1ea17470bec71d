package membership

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

func TestABrokerWithoutAClusterDeclinesAnOutsidersRequest(t *testing.T) {
	e := &exceptions{member: func() *Member { return nil }}
	if got := e.JudgeRequest([]byte(`{"name": "b1"}`)); got != backbone.Decline {
		t.Errorf("got the verdict %d, want Decline", got)
	}
}

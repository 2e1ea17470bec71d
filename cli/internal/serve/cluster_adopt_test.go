package serve

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
)

// After a broker has crashed, another process may get its process id. The test's own process plays
// that other process.
func TestAStalePIDIsNotAdopted(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	defer server.Close()
	running, crashed := localaccess.New("b1", server.Listener.Addr()), localaccess.New("b1", server.Listener.Addr())
	server.Config.Handler = http.HandlerFunc(running.Prove)
	server.Start()
	for access, want := range map[*localaccess.Access]bool{running: true, crashed: false} {
		b := &localBroker{name: "b1", data: t.TempDir()}
		if err := access.Write(files.OS, b.data); err != nil {
			t.Fatal(err)
		}
		if adopted := b.successor(t.Context()) != nil; adopted != want {
			t.Errorf("adopted = %t, want %t: only the access file of a running broker may lead to adoption", adopted, want)
		}
	}
}

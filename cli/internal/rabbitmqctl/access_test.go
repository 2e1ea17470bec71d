package rabbitmqctl

import (
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
)

func TestAStoppedBrokerRemovesItsAccessFile(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	clitest.ServeAt(t, data).End(t)
	if _, err := localaccess.Read(data); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("reading the access file after the stop: got %v, want no such file", err)
	}
}

func TestAProgramAtACrashedBrokersPortGetsNoSecret(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != localaccess.ProofPath || r.Header.Get("Authorization") != "" {
			t.Errorf("the other program received %s %s %v, want only a request to prove its identity, without credentials", r.Method, r.URL, r.Header)
		}
	}))
	defer other.Close()
	data := t.TempDir()
	if err := localaccess.New("b1", other.Listener.Addr()).Write(files.OS, data); err != nil {
		t.Fatal(err)
	}
	t.Setenv("MIRRORMQ_API", "")
	t.Setenv("MIRRORMQ_DATA", data)
	for _, name := range []string{"add_user", "change_password", "authenticate_user"} {
		clitest.Run(t, "", "rabbitmqctl", "-q", name, "app", "secret").Want(t, exitUnavailable, "is not the broker")
	}
}

package apicommands

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestADryRunSaysThatTheRecoveryNeedsForce(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"objection": "start b4"}`))
	}))
	defer server.Close()
	clitest.Run(t, "", "recover", "--dry-run", "--api", server.URL).Want(t, exit.OK, "needs --force")
}

package apicommands

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestAnAbandonmentThatTimesOutSaysThatTheSiteResumes(t *testing.T) {
	standby := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodPost && !strings.Contains(string(request), `"dry_run":true`) {
			<-r.Context().Done()
			return
		}
		_, _ = io.WriteString(w, `{"broker": "s1"}`)
	}))
	defer standby.Close()
	promote := []string{"promote", "--api", standby.URL, "--yes", "--timeout", "50ms"}

	clitest.Run(t, "", append(promote, "--abandon-site")...).Want(t, exit.Timeout, "s1 has not reported its promotion within 50ms", "resume confirming")
	if r := clitest.Run(t, "", promote...).Want(t, exit.Timeout); strings.Contains(r.Stderr, "resume") {
		t.Errorf("a promotion that halts no site has printed %q, want no word of resuming", r.Stderr)
	}
}

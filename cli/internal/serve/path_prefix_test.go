package serve

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestThePagesPrefixSessionTimeAndHSTSApply(t *testing.T) {
	t.Parallel()
	const conf = "management.path_prefix = tools/mq/\nmanagement.login_session_timeout = 5\nmanagement.hsts.policy = max-age=60; preload"
	dir := rabbitDirectory(t, map[string]string{"rabbitmq.conf": conf})
	s := clitest.ServeAt(t, t.TempDir(), "--rabbitmq-config", dir)
	for _, root := range []string{"", "/tools/mq", "/tools/mq/"} {
		wantPrinted(t, clitest.Run(t, "", "user", "list", "--api", s.HTTP+root), "guest")
		clitest.Run(t, "", "shovel", "list", "--vhost", "/", "--api", s.HTTP+root).Want(t, exit.OK) // Its path has %2F.
	}
	answer, err := http.PostForm(s.HTTP+"/tools/mq/api/login", url.Values{"username": {"guest"}, "password": {"guest"}})
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	cookies := answer.Cookies()
	if len(cookies) != 1 || cookies[0].MaxAge != 300 || answer.Header.Get("Strict-Transport-Security") != "max-age=60; preload" {
		t.Errorf("signing in gives the headers %v, want a cookie for 300 s, and the policy", answer.Header)
	}
	s.End(t)
	for _, bad := range []string{"/a b", "/a/../b", "https://host/mq", "/a;b"} {
		clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--http-path-prefix", bad).Want(t, exit.Usage, "write a plain path")
	}
}

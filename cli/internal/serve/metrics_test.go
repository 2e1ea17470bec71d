package serve

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestMetricsAreServedOverTLS(t *testing.T) {
	ca := testcert.NewAuthority(t)
	pair := ca.Issue("b1")
	free, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	defer clitest.ServeAt(t, t.TempDir(), "--prometheus-tls", free[0], "--tls-cert", pair.CertFile, "--tls-key", pair.KeyFile).End(t)

	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Roots()}, DisableKeepAlives: true}}
	answer, err := client.Get("https://" + free[0] + "/metrics")
	testsupport.Must(t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	testsupport.Must(t, err)
	testsupport.ExpectText(t, "the metrics", string(text), "rabbitmq_queues")
}

func TestOnlyAMetricsPortThatTheUserHasOpenedServesNamesWithoutALogin(t *testing.T) {
	for flags, want := range map[string]bool{
		"":                            true,
		"--prometheus-login=false":    false,
		"--prometheus=127.0.0.1:9419": false,
		"--prometheus-per-object":     false,
		"--prometheus=127.0.0.1:9419 --prometheus-login": true,
	} {
		if c, err := configOf(t, strings.Fields(flags)...); err != nil || c.PrometheusLogin != want {
			t.Errorf("with %q, the need for a login is %v and the error %v, want %v", flags, c.PrometheusLogin, err, want)
		}
	}
}

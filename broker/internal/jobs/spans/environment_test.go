package spans

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

const general, specific = "OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_TRACES_"

func onlyRequest(t *testing.T) (*fixture, request) {
	t.Helper()
	f := withFake(accept)
	f.send(t, 1)
	f.expect(t, 1, 0)
	return f, f.requests[0]
}

func TestTheEndpointIsABaseOnlyWithoutAPathOrWithAFinalSlash(t *testing.T) {
	t.Setenv(general+"ENDPOINT", "http://other.test")
	t.Setenv(specific+"ENDPOINT", "http://other.test")
	t.Setenv(general+"INSECURE", "true")
	for endpoint, want := range map[string]string{
		"https://collector.test":             "https://collector.test/v1/traces",
		"http://collector.test:4318/otlp/":   "http://collector.test:4318/otlp/v1/traces",
		"http://collector.test/api/v2/spans": "http://collector.test/api/v2/spans",
		"http://collector.test/v1/traces/":   "http://collector.test/v1/traces",
		"http://collector.test/v1/traces":    "http://collector.test/v1/traces",
	} {
		if got := URL(endpoint, nil); got != want {
			t.Errorf("the spans for %s go to %s, want %s", endpoint, got, want)
		}
	}
}

func TestVariablesNameTheCollectorAsOpenTelemetrySpecifies(t *testing.T) {
	for _, c := range []struct{ general, specific, protocol, want string }{
		{"", "", "", ""},
		{"http://a.test/otlp", "", "", "http://a.test/otlp/v1/traces"},
		{"http://a.test/", "", "http/protobuf", "http://a.test/v1/traces"},
		{"http://a.test", "http://b.test", "", "http://b.test"},
		{"http://a.test", "b.test:4318", "", "http://a.test/v1/traces"},
		{"http://a.test:4317", "", "grpc", ""},
	} {
		t.Setenv(general+"ENDPOINT", c.general)
		t.Setenv(specific+"ENDPOINT", c.specific)
		t.Setenv(general+"PROTOCOL", c.protocol)
		if got := URL("", slog.New(slog.DiscardHandler)); got != c.want {
			t.Errorf("with %+v, the spans go to %q", c, got)
		}
	}
}

func TestVariablesSetHeaders(t *testing.T) {
	t.Setenv(general+"HEADERS", " authorization = Basic%20a+b== ,secret,a b=secret,x=secret%,y=secret%0A1,Content-Type=text/plain,user-agent=mine")
	f, r := onlyRequest(t)
	want := http.Header{"Authorization": {"Basic a+b=="}, "Content-Type": {protobufType}, "User-Agent": {"mine"}}
	if !maps.EqualFunc(r.Header, want, func(a, b []string) bool { return a[0] == b[0] }) {
		t.Errorf("the headers are %v, want %v", r.Header, want)
	}
	if log := f.log.String(); strings.Count(log, general+"HEADERS") != 4 || strings.Contains(log, "secret") {
		t.Errorf("the log is %q, want four warnings without the entries", log)
	}

	t.Setenv(specific+"HEADERS", "tenant=7")
	if _, r := onlyRequest(t); r.Header.Get("Tenant") != "7" || r.Header.Get("Authorization") != "" {
		t.Errorf("the headers are %v, want only those for traces", r.Header)
	}
}

func TestVariablesSelectCompression(t *testing.T) {
	t.Setenv(general+"COMPRESSION", "gzip")
	_, r := onlyRequest(t)
	reader, err := gzip.NewReader(bytes.NewReader(r.body))
	testsupport.Must(t, err)
	body, err := io.ReadAll(reader)
	testsupport.Must(t, err)
	testsupport.ExpectText(t, "the encoding", r.Header.Get("Content-Encoding"), "gzip")

	t.Setenv(specific+"COMPRESSION", "none")
	if _, r := onlyRequest(t); r.Header.Get("Content-Encoding") != "" || !bytes.Equal(r.body, body) {
		t.Errorf("got %q with %v, want %q without an encoding", r.body, r.Header, body)
	}
}

func TestVariablesBoundEachTry(t *testing.T) {
	for _, c := range []struct {
		general, specific string
		want              time.Duration
	}{
		{"", "", 10 * time.Second}, {"3000", "", 3 * time.Second}, {"3000", "15000", 15 * time.Second},
		{"3000", "5s", 3 * time.Second}, {"0", "", 20 * time.Second}, {"9000000000000000000", "", 20 * time.Second},
	} {
		t.Setenv(general+"TIMEOUT", c.general)
		t.Setenv(specific+"TIMEOUT", c.specific)
		synctest.Test(t, func(t *testing.T) {
			f := withFake(hang, accept)
			f.send(t, 1)
			f.expect(t, 2, 0)
			if got := f.requests[1].at.Truncate(time.Second); got != c.want {
				t.Errorf("with %q and %q, a try took %v, want %v", c.general, c.specific, got, c.want)
			}
		})
	}
}

func TestVariablesDescribeTheBroker(t *testing.T) {
	for _, c := range []struct{ service, attributes, want string }{
		{"", "", "service.name=mirrormq;"},
		{"", "service.name=bus, zone = eu%2C1,wrong,=x,load=5%", "load=5%;service.name=bus;zone=eu,1;"},
		{"orders", "service.name=bus", "service.name=orders;"},
	} {
		t.Setenv("OTEL_SERVICE_NAME", c.service)
		t.Setenv("OTEL_RESOURCE_ATTRIBUTES", c.attributes)
		_, r := onlyRequest(t)
		got := ""
		for _, a := range decode(t, r.body).Resource.Attributes {
			got += a.Key + "=" + a.Value.GetStringValue() + ";"
		}
		if got != c.want {
			t.Errorf("%q and %q give %q, want %q", c.service, c.attributes, got, c.want)
		}
	}
}

func TestVariablesNameTheCertificates(t *testing.T) {
	authority, stranger := testcert.NewAuthority(t), testcert.NewAuthority(t)
	server, client := authority.Issue("collector"), authority.Issue("broker")
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	collector.TLS = &tls.Config{Certificates: []tls.Certificate{server.TLS}, ClientCAs: authority.Roots(), ClientAuth: tls.RequireAndVerifyClientCert}
	collector.StartTLS()
	defer collector.Close()
	try := func() (*fixture, answer) {
		f := newFixture(collector.URL)
		defer f.Disconnect()
		return f, f.post(t.Context(), nil)
	}

	t.Setenv(general+"CERTIFICATE", authority.CAFile)
	t.Setenv(general+"CLIENT_CERTIFICATE", client.CertFile)
	t.Setenv(general+"CLIENT_KEY", client.KeyFile)
	t.Setenv(specific+"CERTIFICATE", client.KeyFile)
	t.Setenv(specific+"CLIENT_CERTIFICATE", client.CertFile)
	f, got := try()
	if got != (answer{}) {
		t.Errorf("the answer is %+v, want a success with the general variables", got)
	}
	testsupport.ExpectText(t, "the log", f.log.String(), "holds no certificate")
	testsupport.ExpectText(t, "the log", f.log.String(), "needs "+specific+"CLIENT_KEY")

	t.Setenv(specific+"CERTIFICATE", stranger.CAFile)
	_, got = try()
	testsupport.ExpectText(t, "the answer with another CA", got.message, "unknown authority")
}

package brokerurl

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func parsed(t *testing.T, text string) Address {
	t.Helper()
	a, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return a
}

func TestTheLoginTheVhostAndTLSAreCarriedOver(t *testing.T) {
	for _, c := range []struct{ text, amqp, http string }{
		{"h", "amqp://guest:guest@h:1/", "http://guest:guest@h:1"},
		{"u:a%2Cb%40@[::1]:7/v%2Fw", "amqp://u:a%2Cb%40@[::1]:1/v%2Fw", "http://u:a%2Cb%40@[::1]:1"},
		{"amqps://u:p@h/%2f?cacertfile=ca&heartbeat=5", "amqps://u:p@h:1/%2F?cacertfile=ca&heartbeat=5", "https://u:p@h:1?cacertfile=ca"},
		{"http://h:15672/#/queues", "amqp://guest:guest@h:1/", "http://guest:guest@h:1"},
		{"https://h/api/", "amqps://guest:guest@h:1/", "https://guest:guest@h:1"},
		{"h:5671", "amqps://guest:guest@h:1/", "https://guest:guest@h:1"},
	} {
		a := parsed(t, c.text)
		if amqp, http := a.at(AMQP, a.TLS, 1).URL(), a.at(HTTP, a.TLS, 1).URL(); amqp != c.amqp || http != c.http {
			t.Errorf("%s: got %s and %s, want %s and %s", c.text, amqp, http, c.amqp, c.http)
		}
	}
}

func TestBadAddressesAreRefusedWithoutTheirPassword(t *testing.T) {
	for _, text := range []string{"", "5672", "ftp://u:secret@h", "u:secret@h:99999", "u:12/secret@h", "http://u:12#secret@h", "amqp://u:secret%@h"} {
		if _, err := Parse(text); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want an error without the password", text, err)
		}
	}
}

func TestCandidatesKeepTheHostAndTLS(t *testing.T) {
	all := map[string]int{"amqp": 5672, "amqps": 5671, "http": 80, "https": 443}
	for _, c := range []struct {
		from  string
		want  Protocol
		ports map[string]int
		list  string
	}{
		{"amqp://h", HTTP, all, "[http://h:80 https://h:443]"},
		{"amqps://h", HTTP, all, "[https://h:443]"},
		{"amqps://h", HTTP, map[string]int{"amqps": 5671, "http": 80}, "[]"},
		{"https://h", AMQP, map[string]int{"https": 443, "amqp": 5672}, "[]"},
		{"amqp://h:5673", HTTP, map[string]int{"amqp": 5672, "http": 15672}, "[http://h:15673 http://h:15672]"}, // a container
		{"amqp://h", HTTP, nil, "[http://h:15672]"},
		{"amqps://h", HTTP, nil, "[https://h:15671]"},
		{"http://h:15673", AMQP, nil, "[amqp://h:5673]"},
		{"amqp://h:7000", HTTP, nil, "[]"},
	} {
		if got := fmt.Sprint(parsed(t, c.from).candidates(c.want, c.ports, &notFoundError{})); got != c.list {
			t.Errorf("%s with %v: got %s, want %s", c.from, c.ports, got, c.list)
		}
	}
}

func TestFlagsReplaceVariablesAndOneSettingServesBothProtocols(t *testing.T) {
	isolate.DefaultAddresses(t)
	for _, c := range []struct{ url, api, urlVariable, apiVariable, amqp, http, vhost string }{
		{"", "", "", "", "127.0.0.1:5672", "127.0.0.1:15672", ""},
		{"", "", "", "http://a:1/prefix", "a:1", "a:1", ""},
		{"", "", "u/v", "", "u:5672", "u:5672", "v"},
		{"", "", "", "http://a:1,", "a:1", "a:1", ""},
		{"", "", "amqp://app:p@localhost:5673/v", "", "localhost:5673", "localhost:5673", "v"},
		{"", "", "amqps://app:p@u/v", "", "u:5671", "u:5671", "v"},
		{"amqp://t/w", "", "", "http://a:1", "t:5672", "t:5672", "w"},
		{"", "", "amqp://u/v", "http://a:1", "u:5672", "a:1", "v"},
		{"t", "", "amqp://u/v", "http://a:1", "t:5672", "t:5672", ""},
		{"", "http://f:1", "amqp://u/v", "http://a:1", "f:1", "f:1", "v"},
		{"t/w", "http://f:1", "amqp://u/v", "http://a:1", "t:5672", "f:1", "w"},
	} {
		for variable, value := range map[string]string{URLVariable: c.urlVariable, APIVariable: c.apiVariable} {
			t.Setenv(variable, value)
			if value == "" {
				_ = os.Unsetenv(variable) // Setenv restores the variable when the test ends.
			}
		}
		choice, err := Choose(c.url, c.api)
		if err != nil {
			t.Fatal(err)
		}
		vhost, _ := VhostOfURL(c.url)
		if choice.AMQP.Addresses[0].HostPort() != c.amqp || choice.HTTP.Addresses[0].HostPort() != c.http || vhost != c.vhost {
			t.Errorf("%+v: got %v, %v and vhost %q", c, choice.AMQP.Addresses, choice.HTTP.Addresses, vhost)
		}
	}
}

func TestAnEmptyVariableDoesNotSelectTheDefaultBroker(t *testing.T) {
	for _, variable := range []string{URLVariable, APIVariable} {
		t.Run(variable, func(t *testing.T) {
			t.Setenv(variable, "")
			if _, err := Choose("", ""); err == nil || err.Error() != variable+": the address is empty" {
				t.Errorf("got %v, want an error about %s", err, variable)
			}
		})
	}
}

func portOf(a net.Addr) int { return a.(*net.TCPAddr).Port }

// greeter listens like a broker that has the given server properties, and returns its port.
func greeter(t *testing.T, properties amqp.Table) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write(amqp.AppendMethod(nil, 0, &amqp.ConnectionStart{ServerProperties: properties}))
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	return portOf(l.Addr())
}

func TestAPortOfAnotherClusterGetsNoPassword(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the other cluster got a password")
		}
		_, _ = io.WriteString(w, `{"cluster_id": "02"}`)
	}))
	defer other.Close()
	port := greeter(t, amqp.Table{entry.ClusterIDProperty: "01", apitypes.PortsProperty: amqp.Table{"http": int32(portOf(other.Listener.Addr()))}})
	_, err := find(t.Context(), parsed(t, fmt.Sprint("u:p@127.0.0.1:", port)), HTTP)
	if want := "tried " + other.URL + " (it does not belong to the same cluster)"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestAnOlderBrokerTellsItsAMQPPortInTheOverview(t *testing.T) {
	port := greeter(t, nil)
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, _, _ := r.BasicAuth(); r.URL.Path != "/api/overview" || user != "u" {
			http.NotFound(w, r)
			return
		}
		_, _ = fmt.Fprintf(w, `{"node": "a", "listeners": [{"node": "a", "protocol": "amqp", "port": %d}, {"node": "b", "protocol": "amqp", "port": 1},
			{"node": "a", "protocol": "http", "port": %d}]}`, port, portOf(r.Context().Value(http.LocalAddrContextKey).(net.Addr)))
	}))
	defer old.Close()
	found, err := find(t.Context(), parsed(t, "u:p@"+old.Listener.Addr().String()+"/v"), AMQP)
	if want := fmt.Sprintf("amqp://u:p@127.0.0.1:%d/v", port); err != nil || found.URL() != want {
		t.Fatalf("got %v, %v; want %s", found, err, want)
	}
	_, err = find(t.Context(), found, HTTP)
	if err == nil || !strings.Contains(err.Error(), "does not tell its ports") || !strings.Contains(findHint([]error{err}), "--api http://") {
		t.Errorf("got %v, want an error that leads to --api", err)
	}
}

func TestASilentBrokerIsATimeout(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	l := &List{Addresses: []Address{parsed(t, "amqp://"+silent.Addr().String())}}
	if _, err := l.Find(ctx, HTTP); err == nil || exit.Classify(err).Code != exit.Timeout || !strings.Contains(err.Error(), "(no answer)") {
		t.Errorf("got %v, want a timeout", err)
	}
}

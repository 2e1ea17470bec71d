//go:build unix

package programs

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// These patterns match each library's words for an error. The PHP library says "Unknown error" for
// any failed TLS handshake, but not for a closed port. The one for C# has the same words for both causes.
var (
	unknownCA = regexp.MustCompile(`(?i)unknown authority|certificate verify failed|PKIX path|unable to verify|certificate was rejected|tls://.*Unknown error`)
	wrongHost = regexp.MustCompile(`(?i)IP SANs|address mismatch|subject alternative name|altnames|(does|did) not match|certificate was rejected|tls://.*Unknown error`)
)

func TestFirstPrograms(t *testing.T) {
	systemtest.Suite(t)
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			e := readExample(t, l.name)
			dir, environment := l.prepare(t, e)
			t.Run("plain", func(t *testing.T) {
				survivesARestart(t, dir, strings.Join([]string{environment, "exec " + e.run}, "\n"))
			})
			t.Run("TLS", func(t *testing.T) {
				survivesACrashAndVerifiesCertificates(t, dir, strings.Join([]string{environment, e.trust, "exec " + e.run}, "\n"))
			})
		})
	}
}

func survivesARestart(t *testing.T, dir, script string) {
	b := newBroker(t)
	b.start()
	p := startProcess(t, dir, script, strings.TrimSuffix(b.URL(), "/"))
	p.awaitConfirms(1)
	b.holdOrders(2)
	must(t, b.Stop(t.Context()))
	b.start()
	checkNothingIsMissing(t, p)
	checkConsumerAcks(t, b, p)
}

func survivesACrashAndVerifiesCertificates(t *testing.T, dir, script string) {
	authority := testcert.NewAuthority(t)
	ca, err := os.ReadFile(authority.CAFile)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "ca.pem"), ca, 0o600))
	valid := authority.Issue("broker")

	b := newBroker(t)
	b.startWithTLS(valid)
	// The URL escapes the password and the vhost, so the program must decode both.
	b.request(http.MethodPut, "/api/users/shop", `{"password": "p@ss/word", "tags": ""}`, nil)
	b.request(http.MethodPut, "/api/permissions/%2F/shop", `{"configure": ".*", "write": ".*", "read": ".*"}`, nil)
	p := startProcess(t, dir, script, "amqps://shop:p%40ss%2Fword@"+b.tlsAddress+"/%2F")
	p.awaitConfirms(1)
	b.holdOrders(2)
	b.crash()

	b.startWithTLS(testcert.NewAuthority(t).Issue("broker"))
	p.awaitError("the refusal of a certificate from another CA", unknownCA)
	b.Kill()
	b.startWithTLS(authority.IssueForHost("other.example"))
	p.awaitError("the refusal of a certificate for another host", wrongHost)
	b.Kill()

	b.startWithTLS(valid)
	checkNothingIsMissing(t, p)
}

// checkNothingIsMissing checks that the program keeps publishing, skips no order number, and receives
// each order that was confirmed.
func checkNothingIsMissing(t *testing.T, p *process) {
	t.Helper()
	p.awaitConfirms(2)
	confirmed := p.orders("confirmed")
	last := confirmed[len(confirmed)-1]
	// A queue is first-in, first-out, so all earlier messages arrive before the last one.
	p.await("the delivery of the last confirmed order", func() bool { return slices.Contains(p.orders("received"), last) })
	received := p.orders("received")
	for i, number := range confirmed {
		if number != i+1 {
			t.Fatalf("the confirmed orders are %v, want each number from 1 to %d once", confirmed, last)
		}
		if !slices.Contains(received, number) {
			t.Fatalf("%sorder %d was confirmed, but the program received only %v", systemtest.BrokenPromise, number, received)
		}
	}
}

// checkConsumerAcks checks that the program's consumer is in manual mode, and that it sends acks.
func checkConsumerAcks(t *testing.T, b *broker, p *process) {
	t.Helper()
	var consumers []struct {
		AckRequired bool `json:"ack_required"`
	}
	b.request(http.MethodGet, "/api/consumers", "", &consumers)
	if len(consumers) != 1 || !consumers[0].AckRequired {
		t.Fatalf("the consumers are %+v, want one that must ack", consumers)
	}
	// At least a second ago, the program received the two held orders and one further order. Only the
	// newest order and the next one may still lack their acks.
	var queue struct{ Messages *int }
	b.request(http.MethodGet, "/api/queues/%2F/orders", "", &queue)
	if queue.Messages == nil {
		t.Fatal("the API does not report the queue's length")
	}
	if *queue.Messages > 2 {
		t.Fatalf("the queue holds %d messages after the program received %v, want at most 2", *queue.Messages, p.orders("received"))
	}
}

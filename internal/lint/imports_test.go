package lint

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func itoa(n int) string { return strconv.Itoa(n) }

// forbidden is an import rule: no package in the first list may import a package in the second list.
// If noTests is set, tests are exempt, because a test may play the role of another package.
type forbidden struct {
	from, to []string
	noTests  bool
	why      string
}

const clientLibrary = "github.com/rabbitmq/amqp091-go"

// ours is a list that matches every package of this module.
var ours = []string{""}

// topologyParts are packages from which package topology builds its state. They are as pure as that package.
var topologyParts = []string{
	"internal/model/users", "internal/model/policies", "internal/model/parameters", "internal/model/memberlist",
	"internal/model/linkstate", "internal/model/matching", "internal/model/fieldvalue", "internal/model/objects",
}

// brokerRooms are the packages that make up a broker. Code that uses brokers only
// over the network imports none of them.
var brokerRooms = append([]string{
	"broker", "queue", "log", "replicate", "elect",
	"internal/model/topology", "internal/backbone", "internal/model/entry", "internal/model/backupfile",
	"internal/streamfiles",
}, topologyParts...)

var arrows = []forbidden{
	{[]string{"internal/model/entry"}, ours, false, "entry is the lowest layer"},
	{[]string{"internal/wire"}, append([]string{"internal/host", "internal/model"}, brokerRooms...), true, "a codec knows no broker"},
	{[]string{"internal/model/figures", "internal/model/apitypes"}, brokerRooms, false, "the command line uses figures and apitypes without a broker"},
	{[]string{"queue"}, []string{"log", "replicate", "elect"}, true, "only the broker connects these packages"},
	{[]string{"log"}, []string{"queue", "replicate", "elect"}, true, "only the broker connects these packages"},
	{[]string{"replicate"}, []string{"queue", "log", "elect"}, true, "only the broker connects these packages"},
	{[]string{"elect"}, []string{"queue", "log", "replicate"}, true, "only the broker connects these packages"},
	{
		[]string{"queue", "log", "replicate", "elect", "internal"}, []string{"broker", "cli", "client", "bench"}, true,
		"a lower layer must not import a higher one",
	},
	{[]string{"broker"}, []string{"cli", "client", "bench"}, true, "a lower layer must not import a higher one"},
	{
		[]string{"broker/internal/protocol"}, []string{"broker/internal/storage", "queue", "log", "replicate"}, true,
		"a protocol reaches the queues only through package messaging",
	},
	{
		[]string{"broker/internal/protocol"}, []string{"broker/internal/messaging/outbox", "broker/internal/messaging/routing"}, true,
		"a protocol routes and sends only through its Connection and its Channels",
	},
	{
		[]string{"broker/internal/node/placement", "broker/internal/node/peermsg"}, []string{"broker", "log", "internal/backbone"}, false,
		"the placement and the messages between brokers need no running broker",
	},
	{[]string{"bench", "client"}, brokerRooms, false, "bench and client see the broker only through AMQP and HTTP"},
	{[]string{"queue", "internal/model/topology"}, []string{"log", "replicate", "internal/backbone"}, true, "pure state machines do no I/O"},
	{topologyParts, []string{"internal/model/topology", "log", "replicate", "internal/backbone"}, false, "a part of the topology stands alone"},
}

// harness lists the packages that drive whole brokers. They belong to a higher layer than package
// broker.
var harness = []string{"internal/systemtest", "internal/lint"}

// testHelpers are packages that only tests may import.
var testHelpers = []string{"broker/internal/brokertest", "broker/internal/simulation", "cli/internal/clitest", "internal/testsupport"}

// embedders are the packages that let SDK users run an in-process broker in their own tests. All
// other packages under client/ reach brokers only over the network.
var embedders = []string{"client/mirrormqtest"}

// Pure packages have no I/O, clock, randomness or goroutine of their own. This map lists the imports
// that are forbidden in each of them.
var pure = map[string][]string{
	"queue":                   {"net", "os", "net/http", "math/rand", "math/rand/v2", "crypto/rand", "log/slog"},
	"elect":                   {"net", "os", "net/http", "math/rand", "math/rand/v2", "crypto/rand", "log/slog"},
	"internal/model/topology": {"net", "os", "net/http", "math/rand", "math/rand/v2", "log/slog"},
	"internal/model/entry":    {"net", "os", "net/http", "math/rand", "math/rand/v2", "crypto/rand", "log/slog"},
}

func TestImportsFollowTheLayers(t *testing.T) {
	for _, s := range sources(t) {
		for _, spec := range s.file.Imports {
			imported, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			checkPure(t, s, imported)
			if imported == clientLibrary && spec.Name != nil && spec.Name.Name != "amqp091" {
				t.Errorf("%s: import the client library as amqp091: the name amqp means our codec", s.position(spec))
			}
			target, own := strings.CutPrefix(imported, module+"/")
			if !own || target == s.room {
				continue
			}
			for _, arrow := range arrows {
				if (arrow.noTests && s.test) || within(s.room, harness...) {
					continue
				}
				if within(s.room, embedders...) && target == "broker" {
					continue
				}
				if within(s.room, arrow.from...) && (arrow.to[0] == "" || within(target, arrow.to...)) {
					t.Errorf("%s: %s must not import %s: %s", s.position(spec), s.room, target, arrow.why)
				}
			}
		}
	}
}

func checkPure(t *testing.T, s source, imported string) {
	t.Helper()
	if s.test {
		return
	}
	room := s.room
	if within(room, topologyParts...) {
		room = "internal/model/topology"
	}
	for _, banned := range pure[room] {
		if imported == banned {
			t.Errorf("%s imports %s: %s is pure (no I/O, clock, randomness)", s.path, imported, s.room)
		}
	}
	if imported == "testing" && !within(s.room, harness...) && !within(s.room, testHelpers...) {
		t.Errorf("%s: production code imports testing", s.path)
	}
	if helper, own := strings.CutPrefix(imported, module+"/"); own && within(helper, testHelpers...) && !within(s.room, harness...) && !within(s.room, testHelpers...) {
		t.Errorf("%s: production code imports %s, which is for tests", s.path, helper)
	}
}

// unwantedModules must stay out of the program and its tests. Each one has its reason.
var unwantedModules = map[string]string{
	"google.golang.org/grpc":              "the broker never speaks gRPC, and its 65 packages slow every build",
	"go.opentelemetry.io/proto/slim/otlp": "a program that embeds a broker and links OpenTelemetry's exporter would panic at its start",
}

// The file go.mod lists every module that a package or a test links, also through another module.
func TestNothingLinksAnUnwantedModule(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range strings.Fields(string(text)) {
		if why, found := unwantedModules[word]; found {
			t.Errorf("go.mod requires %s: %s. `go mod why -m %[1]s` finds the import", word, why)
		}
	}
}

// This tests the path matching that the rules rely on.
func TestWithinMatchesSubdirectories(t *testing.T) {
	cases := []struct {
		room string
		in   []string
		want bool
	}{
		{"queue", []string{"queue"}, true},
		{"queue/model", []string{"log", "queue"}, true},
		{"queues", []string{"queue"}, false},
		{"internal/wire/amqp/gen", []string{"internal/wire/amqp"}, true},
	}
	for _, c := range cases {
		if got := within(c.room, c.in...); got != c.want {
			t.Errorf("within(%q, %q) = %t, want %t", c.room, c.in, got, !got)
		}
	}
}

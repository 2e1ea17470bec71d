package bench

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
)

// Errors in this file never quote a URL or anything that may be part of one, because a URL may hold
// a password. If a URL has unescaped special characters, the parser of --against splits it into
// pieces that look like separate items.

// urlStart matches the start of a URL of any scheme, to tell URLs from paths.
var urlStart = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*://`)

func isURL(text string) bool { return urlStart.MatchString(text) }

// afterName returns the text after the = in NAME=URL and NAME=PATH.
func afterName(item string) string {
	_, value, _ := strings.Cut(item, "=")
	return value
}

// splitAgainst splits the --against list into items and groups them by peer (a broker to compare
// with). The extra URLs and PIDs of a running broker are grouped with that broker. The function
// refuses items that may be fragments of a URL.
func splitAgainst(list string) ([][]string, error) {
	var peers [][]string
	running := false // whether the last peer is a running broker
	for i, item := range strings.Split(list, ",") {
		isNumber := item != "" && strings.Trim(item, "0123456789") == ""
		switch {
		case running && (isURL(item) || isNumber):
			peers[len(peers)-1] = append(peers[len(peers)-1], item)
			continue
		case isURL(item):
			return nil, fmt.Errorf("bench: item %d of --against is a URL without a name: use NAME=URL", i+1)
		}
		running = isURL(afterName(item))
		if !running && strings.Contains(item, "@") && !isFile(afterName(item)) {
			return nil, fmt.Errorf("bench: item %d of --against has an @, but is neither NAME=URL nor a file: "+
				"within a user or password write @ as %%40, a comma as %%2C, / as %%2F", i+1)
		}
		peers = append(peers, []string{item})
	}
	return peers, nil
}

// runningOf returns the peer for a running broker: NAME=URL, followed by more URLs and PIDs.
func runningOf(items []string, others []Peer) (Peer, error) {
	name, first, _ := strings.Cut(items[0], "=")
	if err := checkName(name, others); err != nil {
		return Peer{}, fmt.Errorf("bench: running broker %q: %w", name, err)
	}
	target := Target{Name: name}
	for _, item := range append([]string{first}, items[1:]...) {
		if isURL(item) {
			target.URLs = append(target.URLs, item)
			continue
		}
		pid, err := strconv.Atoi(item)
		if err != nil {
			return Peer{}, fmt.Errorf("bench: running broker %s: %s is not a process id", name, item)
		}
		target.PIDs = append(target.PIDs, pid)
	}
	if err := target.check(); err != nil {
		return Peer{}, fmt.Errorf("bench: running broker %s: %w", name, err)
	}
	return Peer{running: &target}, nil
}

// check verifies that the URLs are valid AMQP URLs and that the processes exist.
func (t Target) check() error {
	for i, one := range t.URLs {
		// The parser's error is not returned, because it may quote the password.
		if _, err := amqp091.ParseURI(one); err != nil || !isURL(one) {
			return fmt.Errorf("URL %d is not an AMQP URL: use amqp://USER:PASSWORD@HOST:PORT/VHOST or amqps://…, "+
				"and escape special characters, such as %%40 for @", i+1)
		}
	}
	for i, pid := range t.PIDs {
		if slices.Contains(t.PIDs[:i], pid) {
			return fmt.Errorf("process %d is named twice", pid)
		}
		if _, err := procstat.Of(pid); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("there is no process %d on this machine", pid)
		} else if err != nil {
			return fmt.Errorf("process %d: %v", pid, err) // err is not wrapped, because a wrapped errno would match net.Error.
		}
	}
	return nil
}

// greetingTimeout bounds how long a broker may take to accept a connection.
const greetingTimeout = 10 * time.Second

// greet connects to each broker once, so that a wrong address fails before any measurement. It notes what the
// brokers tell, and returns their product and version.
func (t *Target) greet(ctx context.Context) (version string, _ error) {
	t.setup.Addresses = nil
	for i, g := range greetAll(ctx, t.URLs) {
		if g.err != nil {
			return "", fmt.Errorf("bench: running broker %s: URL %d: %w", t.Name, i+1, g.err)
		}
		t.setup.Product, t.setup.Brokers = g.product, len(g.brokers)
		t.setup.Addresses = append(t.setup.Addresses, addressOf(g.url))
	}
	return t.setup.Product, nil
}

// checkDriver returns an error if the driver can't connect to a running peer's URLs.
func (p Peer) checkDriver(by driver.Driver) error {
	if _, lean := by.(driver.Lean); !lean || p.running == nil {
		return nil
	}
	for i, one := range p.running.URLs {
		if strings.HasPrefix(one, "amqps:") {
			return fmt.Errorf("bench: running broker %s: URL %d: --driver lean does not support TLS: use --driver amqp091-go", p.Name(), i+1)
		}
	}
	return nil
}

// withoutSecrets returns a copy of the command line that is safe to store. URLs of running brokers
// are reduced to scheme and host, and the value of --url is left out.
func withoutSecrets(arguments []string, peers []Peer) []string {
	kept := slices.Clone(arguments)
	for i, word := range arguments { // Without a scheme, an address in --url can't be told from its password.
		name, _, hasValue := strings.Cut(word, "=")
		if !slices.Contains([]string{"--url", "-url", "--u", "-u"}, name) {
			continue
		}
		if hasValue {
			kept[i] = name + "=…"
		} else if i+1 < len(kept) {
			kept[i+1] = "…"
		}
	}
	for _, p := range peers {
		if p.running == nil {
			continue
		}
		for _, full := range p.running.URLs {
			short := "amqp://…"
			if parsed, err := url.Parse(full); err == nil {
				short = parsed.Scheme + "://" + parsed.Host
			}
			for i := range kept {
				kept[i] = strings.ReplaceAll(kept[i], full, short)
			}
		}
	}
	return kept
}

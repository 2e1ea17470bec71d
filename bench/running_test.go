package bench

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
)

// needProc skips the test on systems without Linux's /proc.
func needProc(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux's /proc")
	}
}

// atURL is a Finder that knows only the flag --url.
func atURL(c *cli.Context) (*Cluster, error) {
	if !c.IsSet("url") {
		return nil, nil
	}
	return &Cluster{URLs: strings.Split(c.String("url"), ",")}, nil
}

// The test only parses its URLs. Nothing listens at their addresses, and nothing connects to them.
func TestRunningBrokersAreNamedWithURLsAndProcesses(t *testing.T) {
	needProc(t)
	own, parent := os.Getpid(), os.Getppid()
	for list, want := range map[string][]Target{
		"r=amqp://a": {{Name: "r", URLs: []string{"amqp://a"}}},
		fmt.Sprintf("r=amqp://u:p@a:1/v,%d", own):                      {{Name: "r", URLs: []string{"amqp://u:p@a:1/v"}, PIDs: []int{own}}},
		fmt.Sprintf("r=amqp://a,amqps://b,%d,%d", own, parent):         {{Name: "r", URLs: []string{"amqp://a", "amqps://b"}, PIDs: []int{own, parent}}},
		fmt.Sprintf("r=amqp://a/?heartbeat=5,%d,l=amqp://b,null", own): {{Name: "r", URLs: []string{"amqp://a/?heartbeat=5"}, PIDs: []int{own}}, {Name: "l", URLs: []string{"amqp://b"}}},
	} {
		peers, missing, err := peersOf(t.Context(), list, os.Args[0])
		if err != nil || len(missing) > 0 {
			t.Errorf("%s: peersOf reports the missing peers %v and the error %v, want neither", list, missing, err)
			continue
		}
		for i, target := range want {
			got := peers[i+1].running
			if got == nil || got.Name != target.Name || !slices.Equal(got.URLs, target.URLs) || !slices.Equal(got.PIDs, target.PIDs) {
				t.Errorf("%s: the target is %+v, want %+v", list, got, target)
			}
		}
	}
}

// The word "secret" is part of a password and must not appear in any error.
func TestRunningBrokersThatCannotBeMeasuredAreRefused(t *testing.T) {
	needProc(t)
	for list, want := range map[string]string{
		"amqp://u:secret@a":                             "item 1 of --against is a URL without a name",
		"null,amqp://u:secret@a/?heartbeat=5":           "item 2 of --against is a URL without a name",
		"r=http://u:secret@a":                           "running broker r: URL 1 is not an AMQP URL",
		"r=amqp://a,http://u:secret@a":                  "running broker r: URL 2 is not an AMQP URL",
		"r=amqp://u:secret/1@a":                         "URL 1 is not an AMQP URL",
		"r=amqp://u:%secret@a":                          "URL 1 is not an AMQP URL",
		"r=amqp://u:1,secret@a":                         "item 2 of --against has an @",
		"r=amqp://u:1,secret,1@a":                       "item 3 of --against has an @",
		"r=amqp://u:1,old=secret@a":                     "item 2 of --against has an @",
		"r=amqp:/u:secret@a":                            "item 1 of --against has an @",
		"r=u:secret@a":                                  "item 1 of --against has an @",
		"r s=amqp://u:secret@a":                         `"r s": a name must have`,
		"null=amqp://u:secret@a":                        "the name null is taken",
		"r=amqp://u:secret@a,r=amqp://a":                `"r": the name r is taken`,
		"r=amqp://u:secret@a,1073741824":                "running broker r: there is no process 1073741824",
		"r=amqp://u:secret@a,0":                         "no process 0",
		"r=amqp://a,99999999999999999999":               "99999999999999999999 is not a process id",
		fmt.Sprintf("r=amqp://a,%d,%[1]d", os.Getpid()): "is named twice",
		"17": "unknown broker",
	} {
		_, _, err := peersOf(t.Context(), list, "./mirrormq")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(strings.ReplaceAll(err.Error(), "with-secret", ""), "secret") {
			t.Errorf("%s: got error %v, want %q and no password", list, err, want)
		}
	}
}

func TestURLsAndPIDsAreValidatedBeforeConnecting(t *testing.T) {
	needProc(t)
	null, _ := startNull(t)
	_, address, _ := strings.Cut(null.URLs[0], "@")
	for arguments, want := range map[string]string{
		"run --url amqp://u:%secret@" + address:                         "URL 1 is not an AMQP URL",
		"latency --url " + null.URLs[0] + ",nats://u:secret@" + address: "URL 2 is not an AMQP URL",
		"run --pid 1073741824 --url " + null.URLs[0]:                    "no process 1073741824",
	} {
		app := &cli.App{Name: "bench", Commands: Command("./no-such-program", atURL).Subcommands, Writer: &strings.Builder{}}
		err := app.RunContext(t.Context(), append([]string{"bench"}, strings.Fields(arguments)...))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got error %v, want %q and no password", arguments, err, want)
		}
	}
}

func TestStoredCommandLineOmitsPasswords(t *testing.T) {
	const list = "old=/bin/sh,r=amqp://u:secret@a:1/secret,amqps://u:secret@b/?x=secret,17"
	peers := []Peer{{running: &Target{URLs: []string{"amqp://u:secret@a:1/secret", "amqps://u:secret@b/?x=secret"}}}}
	got := withoutSecrets([]string{"bench", "--against", list, "--against=" + list}, peers)
	const kept = "old=/bin/sh,r=amqp://a:1,amqps://b,17"
	if want := []string{"bench", "--against", kept, "--against=" + kept}; !slices.Equal(got, want) {
		t.Errorf("the stored command line is %q, want %q", got, want)
	}
}

func TestStoredCommandLineOmitsTheValueOfURL(t *testing.T) {
	got := withoutSecrets(strings.Fields("run --url u:secret@a -u u:secret@a --url=u:secret@a --rate 5"), nil)
	if want := strings.Fields("run --url … -u … --url=… --rate 5"); !slices.Equal(got, want) {
		t.Errorf("the stored command line is %q, want %q", got, want)
	}
}

func TestLeanDriverIsRefusedForTLS(t *testing.T) {
	for url, fine := range map[string]bool{"amqp://a": true, "amqps://a": false} {
		peer := Peer{running: &Target{Name: "r", URLs: []string{url}}}
		if err := peer.checkDriver(driver.Lean{}); (err == nil) != fine {
			t.Errorf("%s with the lean driver: got error %v; the driver should be accepted: %t", url, err, fine)
		}
		if err := peer.checkDriver(driver.AMQP091{}); err != nil {
			t.Errorf("%s with amqp091-go: error %v, want nil", url, err)
		}
	}
}

// Without a PID, a broker's CPU time and memory are unknown, not 0.
func TestCompareWithARunningBroker(t *testing.T) {
	t.Parallel()
	null, _ := startNull(t)
	against := "theirs=" + strings.Replace(null.URLs[0], "guest:guest", "u:secret", 1)
	d := compare(t, "--against", against, "--scenario", "one-broker", "--count", "200")
	results := d.History().Results["one-broker"]
	if ours, theirs := results["mirrormq"], results["theirs"]; theirs["rate"].Value <= 0 || theirs["end_p99_ms"].Value <= 0 || theirs["load_cpu_us"].Value <= 0 {
		t.Errorf("our results are %v and the peer's are %v, want the peer's rate, latency and client CPU time measured", ours, theirs)
	} else if _, known := theirs["cpu_us"]; known || theirs["peak_mib"].Value != 0 || ours["peak_mib"].Value <= 0 {
		t.Errorf("our results are %v and the peer's are %v, want CPU time and memory known for our broker only", ours, theirs)
	}

	d = compare(t, "--against", against, "--scenario", "idle", "--brokers", "1", "--duration", "50ms", "--connections", "20", "--queues", "30")
	ours, theirs := d.Comparisons[0].Reports[0][0], d.Comparisons[0].Reports[1][0]
	for _, one := range []report.Idle{ours.Alone, ours.Connected} {
		if one.Measured <= 0 || one.RSS <= 0 {
			t.Errorf("our report is %+v, want both idle phases measured", ours)
		}
	}
	if ours.Connections != 20 || ours.Queues != 30 || theirs.Broker != "theirs" || theirs.Alone.Percent() >= 0 || theirs.Connected.MiB() >= 0 {
		t.Errorf("our report is %+v and the peer's is %+v, want 20 connections and 30 queues in our report, and the peer's usage unknown", ours, theirs)
	}
}

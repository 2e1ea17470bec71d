package testcluster

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var consumeRounds = flag.Int("consume-rounds", 0, "measure the command consume this many times; 0 skips the test")

// fileShare is the aim for a file: this share of the old build's rate.
const fileShare = 0.9

// consumeLoad is a backlog, and the end of a command line that takes it.
type consumeLoad struct {
	messages, size int
	output         string
}

// consumeRig runs the commands of one build against a broker of the same build.
type consumeRig struct {
	t                 *testing.T
	program, dir, url string
}

func newConsumeRig(t *testing.T, program string) consumeRig {
	dir := t.TempDir()
	broker := systemtest.Start(t, launch.MirrorMQ{Binary: program}, launch.Config{Dir: dir})
	return consumeRig{t, program, dir, fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", broker.Config.AMQPPort)}
}

// TestMeasureConsume times "mirrormq consume" beside the build at -old, or else beside -released. It prints the median
// rates. One more run under strace counts this build's system calls.
func TestMeasureConsume(t *testing.T) {
	if *consumeRounds == 0 {
		t.Skip("skipped: run this measurement with make measure NAME=consume")
	}
	oldBinary := *oldBuild
	if oldBinary == "" {
		oldBinary = BuildRelease(t, *released)
	}
	this, old := newConsumeRig(t, systemtest.Binary(t)), newConsumeRig(t, oldBinary)
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "output\tmessages\tbytes\tmessages/s: this\told\tshare\tfsyncs\twrites\tpolls\t")
	for _, output := range []string{"> out", "| wc", "--no-ack | wc"} {
		for _, load := range []consumeLoad{{100_000, 100, output}, {10_000, 10 << 10, output}, {300, 1 << 20, output}} {
			var ours, theirs []float64
			for range *consumeRounds {
				ours = append(ours, this.rate(load))
				theirs = append(theirs, old.rate(load))
			}
			slices.Sort(ours)
			slices.Sort(theirs)
			rate, oldRate := ours[len(ours)/2], theirs[len(theirs)/2]
			fmt.Fprintf(w, "%s\t%d\t%d\t%.0f\t%.0f\t%.0f %%\t%s\t\n", output, load.messages, load.size, rate, oldRate, 100*rate/oldRate, this.calls(load))
			if output == "> out" && rate < fileShare*oldRate {
				t.Errorf("messages of %d bytes reach a file at %.0f %% of the old rate, want %.0f %%", load.size, 100*rate/oldRate, 100*fileShare)
			}
		}
	}
	w.Flush()
	t.Logf("mirrormq consume:\n%s", &table)
}

// shell runs a script, with the program as "$0".
func (r consumeRig) shell(script string) string {
	cmd := exec.CommandContext(r.t.Context(), "sh", "-c", script, r.program)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), "MIRRORMQ_URL="+r.url)
	said, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s: %v: %s", script, err, said)
	}
	return string(said)
}

// take fills the queue, and returns how long the program takes to empty it. The prefix may run it under another.
func (r consumeRig) take(prefix string, load consumeLoad) time.Duration {
	r.shell(fmt.Sprintf(`rm -f out; "$0" publish --declare q --count %d --size %d && sync`, load.messages, load.size))
	began := time.Now()
	r.shell(fmt.Sprintf(`%s "$0" consume q --count %d %s`, prefix, load.messages, load.output))
	took := time.Since(began)
	testsupport.ExpectText(r.t, "the queue afterwards", r.shell(`"$0" queue declare q`), ": 0 messages")
	return took
}

func (r consumeRig) rate(load consumeLoad) float64 {
	return float64(load.messages) / r.take("", load).Seconds()
}

// calls returns the numbers of fsyncs, writes and polls, as cells. The writes include those to the broker.
func (r consumeRig) calls(load consumeLoad) string {
	if _, err := exec.LookPath("strace"); err != nil {
		return "?\t?\t?"
	}
	r.take("strace -f --seccomp-bpf -c -U calls,name -o calls -e trace=fsync,write,ppoll", load)
	summary, err := os.ReadFile(filepath.Join(r.dir, "calls"))
	testsupport.Must(r.t, err)
	var cells []string
	for _, call := range []string{"fsync", "write", "ppoll"} {
		count := "0"
		if match := regexp.MustCompile(`(\d+) ` + call + `\n`).FindSubmatch(summary); match != nil {
			count = string(match[1])
		}
		cells = append(cells, count)
	}
	return strings.Join(cells, "\t")
}

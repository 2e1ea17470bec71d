package apicommands_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// playedCluster plays the migration routes of a cluster.
type playedCluster struct {
	url     string
	report  apitypes.MigrationReport
	started atomic.Pointer[apitypes.MigrationSource]
	// steps holds the answers to the requests for the status after the start. The last one repeats. For
	// "", the connection breaks.
	steps []string
	asked atomic.Int64
}

func playCluster(t *testing.T, level string, steps ...string) *playedCluster {
	p := &playedCluster{steps: steps, report: apitypes.MigrationReport{Findings: []apitypes.Finding{{Level: level, Text: "A stream stays."}}}}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /api/migration/look", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(p.report) })
	routes.HandleFunc("PUT /api/migration", func(w http.ResponseWriter, r *http.Request) {
		var source apitypes.MigrationSource
		_ = json.NewDecoder(r.Body).Decode(&source)
		p.started.Store(&source)
		w.WriteHeader(http.StatusCreated)
	})
	routes.HandleFunc("GET /api/migration", func(w http.ResponseWriter, r *http.Request) {
		if p.started.Load() == nil {
			http.NotFound(w, r)
			return
		}
		step := p.steps[min(int(p.asked.Add(1)), len(p.steps))-1]
		if step == "" {
			panic(http.ErrAbortHandler)
		}
		_ = json.NewEncoder(w).Encode(apitypes.Migration{Step: step, Live: true})
	})
	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// start returns a command line that starts a migration. The played cluster never connects to --from.
func (p *playedCluster) start(login string, more ...string) []string {
	return append([]string{"migrate", "--to", p.url, "--from", strings.Replace(p.url, "http://", "amqp://"+login+"@", 1)}, more...)
}

func TestMigrateExplainsWrongFlags(t *testing.T) {
	p := playCluster(t, apitypes.FindingNote)
	host := strings.TrimPrefix(p.url, "http://")
	for line, want := range map[string]string{
		"--finish --cancel": "--finish can't be combined with --cancel",
		"--back --forward":  "--back can't be combined with --forward",
		"--url amqp://HOST": "--to can't be combined with --url",
		"--from amqp://u:secret@HOST --dry-run --detach": "--dry-run can't be combined with --detach",
		"--force":   "--force needs --finish",
		"--dry-run": "--dry-run needs --from",
		"--from amqp://u:secret@HOST --from-api none": "either --definitions or --queue",
		"--from http://u:secret@HOST":                 "--from: want a URL such as amqp://",
		"--from amqp://u:secret/@HOST":                "%2F",
		"--from amqp://u:secret,@HOST":                "--from, URL 1",
		"--from amqp://u@HOST":                        "MIRRORMQ_FROM_PASSWORD",
		"--from amqp://u:secret@HOST --definitions -": "is not JSON",
	} {
		args := append([]string{"migrate", "--to", p.url}, strings.Fields(strings.ReplaceAll(line, "HOST", host))...)
		if r := clitest.Run(t, "", args...).Want(t, exit.Usage, want); strings.Contains(r.Stderr, "secret") {
			t.Errorf("%s: got %s, want no password", line, r.Stderr)
		}
	}
	clitest.Run(t, "", "migrate", "--to", p.url).Want(t, exit.NotFound, "this cluster has no migration")
}

func TestMigrateStartsOnlyWithConsent(t *testing.T) {
	blocked, partial := playCluster(t, apitypes.FindingBlocker), playCluster(t, apitypes.FindingLeftOut, apitypes.StepReady)
	clitest.Run(t, "", blocked.start("u:p", "--yes")...).Want(t, exit.Failure, "blocker")
	clitest.Run(t, "", blocked.start("u:p", "--dry-run")...).Want(t, exit.Failure, "blocker")
	clitest.Run(t, "", partial.start("u:p", "--dry-run")...).Want(t, exit.OK)
	clitest.Run(t, "", partial.start("u:p")...).Want(t, exit.Usage, "--yes")
	if blocked.started.Load() != nil || partial.started.Load() != nil {
		t.Fatal("a migration has started, want none")
	}
	t.Setenv("MIRRORMQ_FROM_PASSWORD", "a/b")
	clitest.Run(t, "", partial.start("u", "--yes")...).Want(t, exit.OK)
	if source := partial.started.Load(); source == nil || !strings.HasPrefix(source.URIs[0], "amqp://u:a%2Fb@") {
		t.Errorf("got %+v, want a start with the password from the environment", source)
	}
}

func TestMigrateOutlastsALostBroker(t *testing.T) {
	p := playCluster(t, apitypes.FindingNote, apitypes.StepBridge, "", apitypes.StepDrain, apitypes.StepReady)
	wantPrinted(t, clitest.Run(t, "", p.start("u:p")...), "bridging", "does not answer", "draining", "next: mirrormq migrate --finish")
}

func wantPrinted(t *testing.T, r clitest.Result, parts ...string) {
	t.Helper()
	r.Want(t, exit.OK)
	for _, part := range parts {
		if !strings.Contains(r.Stdout, part) {
			t.Errorf("want %q in:\n%s", part, r.Stdout)
		}
	}
}

func TestMigrateLeadsFromADryRunToTheFinish(t *testing.T) {
	oldURL, oldAPI := clitest.StartBroker(t)
	newURL, newAPI := clitest.StartBroker(t)
	clitest.Shell{URL: oldURL}.Run(t, "a\nb\nc\n", "publish", "--declare", "orders").Want(t, exit.OK)
	from := []string{"migrate", "--from", oldURL, "--from-api", oldAPI, "--quiet-time", "200ms"}

	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	wantPrinted(t, clitest.Run(t, "", append(from, "--dry-run")...), "1 queue", "3 messages")
	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("the dry run left %v (%v), want no files", left, err)
	}

	start := append(from, "--to", newAPI, "--yes")
	wantPrinted(t, clitest.Run(t, "", start...), "ready to finish", "3 moved")
	clitest.Run(t, "", append(start, "--ordered", "orders", "--finish")...).Want(t, exit.Refused, "--ordered differs from its start")
	wantPrinted(t, clitest.Run(t, "", "migrate", "--to", newAPI, "--back"), "(back)", "3 returned", "migrate --back --finish")
	clitest.Run(t, "", "migrate", "--to", newAPI, "--finish").Want(t, exit.Refused, "--back --finish")
	wantPrinted(t, clitest.Run(t, "", "migrate", "--to", newAPI, "--forward"), "6 moved")
	wantPrinted(t, clitest.Run(t, "", append(start, "--finish")...), "done")

	var m apitypes.Migration
	r := clitest.Run(t, "", append(start, "--json")...).Want(t, exit.OK)
	if err := json.Unmarshal([]byte(r.Stdout), &m); err != nil || m.Step != apitypes.StepDone {
		t.Errorf("typed again: got %s (%v), want the finished migration", r.Stdout, err)
	}
	clitest.Shell{URL: newURL}.Run(t, "", "get", "orders", "--count", "4").WantMessages(t, "a\nb\nc\n")
}

func TestMigrateStartsAnewForMoreThanWasFinished(t *testing.T) {
	oldURL, oldAPI := clitest.StartBroker(t)
	_, newAPI := clitest.StartBroker(t)
	clitest.Shell{URL: oldURL}.Run(t, "a\n", "publish", "--declare", "orders").Want(t, exit.OK)
	run := func(more ...string) clitest.Result {
		return clitest.Run(t, "", append([]string{"migrate", "--to", newAPI}, more...)...)
	}
	// The URL names a page of the management UI.
	api := []string{"--from-api", oldAPI + "/#/queues", "--quiet-time", "200ms", "--yes"}
	run(api...).Want(t, exit.OK)
	wantPrinted(t, run("--finish"), "only definitions")

	api = append(api, "--from", oldURL)
	wantPrinted(t, run(append(api, "--vhost", "/")...), "ready to finish", "1 moved")
	wantPrinted(t, run("--finish"), "keep the old broker running")
	run(api...).Want(t, exit.Failure, "blocker") // The finish has locked the vhost.
}

func TestMigrateStopsAtAFullQueueAndSaysWhy(t *testing.T) {
	t.Parallel()
	oldURL, oldAPI := clitest.StartBroker(t)
	newURL, newAPI := clitest.StartBroker(t)
	old, here := clitest.Shell{URL: oldURL}, clitest.Shell{URL: newURL}
	for _, side := range []clitest.Shell{old, here} {
		side.Run(t, "", "queue", "declare", "orders", "--max-length", "3").Want(t, exit.OK)
	}
	old.Run(t, "c\nd\ne\n", "publish", "orders").Want(t, exit.OK)
	here.Run(t, "a\nb\n", "publish", "orders").Want(t, exit.OK)
	start := []string{"migrate", "--from", oldURL, "--from-api", oldAPI, "--quiet-time", "200ms", "--to", newAPI, "--yes"}
	clitest.Run(t, "", start...).Want(t, exit.Undelivered, "orders", "no room in this cluster (max-length 3), so 2 messages must wait")
	here.Run(t, "", "get", "orders", "--count", "2").WantMessages(t, "a\nb\n")
	wantPrinted(t, clitest.Run(t, "", start...), "ready to finish", "3 moved")
	here.Run(t, "", "get", "orders", "--count", "4").WantMessages(t, "c\nd\ne\n")
}

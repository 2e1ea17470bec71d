package serve

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

// removedData returns the data directory of the broker mq-1, which its cluster has removed.
func removedData(t *testing.T) string {
	t.Helper()
	members, err := json.Marshal(memberlist.Members{
		Version: 2, Cluster: 1, Next: 3, Replicas: 1, Founders: []string{"mq-0", "mq-1"},
		Brokers: []memberlist.Member{
			{Number: 1, Name: "mq-0", State: memberlist.Active, RaftIDs: []uint64{1}},
			{Number: 2, Name: "mq-1", State: memberlist.Removed, RaftIDs: []uint64{2}},
		},
		Groups: []memberlist.Placement{{Brokers: []uint64{1}, Founders: []uint64{1, 2}}, {Brokers: []uint64{1}, Founders: []uint64{1}}},
	})
	testsupport.Must(t, err)
	data := t.TempDir()
	testsupport.Must(t, os.WriteFile(filepath.Join(data, "members.json"), members, 0o600))
	empty, err := log.Open(filepath.Join(data, "log"), log.Options{})
	testsupport.Must(t, err)
	testsupport.Must(t, empty.Close())
	return data
}

func TestARemovedBrokerThatStartsAgainExitsWithSuccess(t *testing.T) {
	t.Parallel()
	at, err := freeport.Addresses(3)
	testsupport.Must(t, err)
	clitest.Run(t, "", "serve", "--data", removedData(t), "--amqp", "127.0.0.1:0", "--http", at[0], "--backbone", at[1],
		"--name", "mq-1", "--cluster", "mq-0="+at[2]+",mq-1="+at[1]).Want(t, exit.OK)
}

func TestARemovedPodStaysUpAndUnready(t *testing.T) {
	t.Parallel()
	at, err := freeport.Addresses(2)
	testsupport.Must(t, err)
	p := clitest.Start(t, "serve", "--data", removedData(t), "--amqp", "127.0.0.1:0", "--http", at[0], "--backbone", at[1],
		"--name", "mq-1", "--discover", "mq-1.invalid:6222", "--cluster-size", "2")
	p.Stderr.WaitFor(t, "stays unready")
	for path, want := range map[string]int{"/healthz": 200, "/startedz": 200, "/readyz": 503} {
		response, err := http.Get("http://" + at[0] + path)
		testsupport.Must(t, err)
		testsupport.Must(t, response.Body.Close())
		if response.StatusCode != want {
			t.Errorf("%s answered %d, want %d", path, response.StatusCode, want)
		}
	}
}

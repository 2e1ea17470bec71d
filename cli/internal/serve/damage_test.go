package serve

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// killedAfterConfirms returns a single broker's directory, as a kill after two confirms would leave it.
func killedAfterConfirms(t *testing.T) string {
	running, left := t.TempDir(), t.TempDir()
	s := clitest.ServeAt(t, running)
	clitest.Run(t, "", "publish", "--declare", "q", "first", "--url", s.AMQP).Want(t, exit.OK)
	clitest.Run(t, "", "publish", "q", "the last message", "--url", s.AMQP).Want(t, exit.OK)
	testsupport.Must(t, os.CopyFS(filepath.Join(left, "log"), os.DirFS(filepath.Join(running, "log"))))
	s.End(t)
	testsupport.Must(t, os.RemoveAll(filepath.Join(running, "log")))
	testsupport.Must(t, os.CopyFS(left, os.DirFS(running)))
	return left
}

func TestASingleBrokerNoticesAFlippedBitInItsLastMessage(t *testing.T) {
	data := killedAfterConfirms(t)
	segment := filepath.Join(data, "log", "wal", "00000000000000000001")
	content, err := os.ReadFile(segment)
	testsupport.Must(t, err)
	content[bytes.Index(content, []byte("the last message"))] ^= 1
	testsupport.Must(t, os.WriteFile(segment, content, 0o600))
	clitest.Run(t, "", "serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").
		Want(t, exit.Damaged, segment, "although the log was synced up to record")
	clitest.Run(t, "", "log", "verify", data).Want(t, exit.Damaged)

	// The manual's way to go on without the damaged end.
	testsupport.Must(t, os.Remove(filepath.Join(data, "log", "synced")))
	s := clitest.ServeAt(t, data)
	clitest.Run(t, "", "consume", "q", "--url", s.AMQP).WantMessages(t, "first\n").Want(t, exit.OK)
	s.End(t)
}

func TestASingleBrokerNoticesThatItsLogIsGone(t *testing.T) {
	data := killedAfterConfirms(t)
	testsupport.Must(t, os.RemoveAll(filepath.Join(data, "log")))
	clitest.Run(t, "", "serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").Want(t, exit.Damaged, "the log is missing")
}

func TestLostEntriesHaveAnExitCodeAndARemedy(t *testing.T) {
	for cause, remedy := range map[error]string{broker.ErrLostEntries: "mirrormq replace", broker.ErrDiverged: "mirrormq recover"} {
		if code, hint := startAdvice(fmt.Errorf("group 1: %w", cause)); code != exit.Damaged || !strings.Contains(hint, remedy) {
			t.Errorf("%v gives the exit code %d and the hint %q, want %d and %q", cause, code, hint, exit.Damaged, remedy)
		}
	}
}

func TestALostBrokerIsNotToldToVoteAcrossTheSites(t *testing.T) {
	_, hint := startAdvice(broker.ErrLost)
	testsupport.ExpectText(t, "the hint", hint, "--standby")
}

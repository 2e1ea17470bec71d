package serve

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

// killedAfterConfirms returns a single broker's directory, as a kill after two confirms would leave it. The
// parity doesn't cover those messages yet.
func killedAfterConfirms(t *testing.T) string {
	running, left := t.TempDir(), t.TempDir()
	s := clitest.ServeAt(t, running)
	clitest.Run(t, "", "publish", "--declare", "q", "first", "--url", s.AMQP).Want(t, exit.OK)
	clitest.Run(t, "", "publish", "q", "the last message", "--url", s.AMQP).Want(t, exit.OK)
	testsupport.Must(t, os.CopyFS(filepath.Join(left, "log"), os.DirFS(filepath.Join(running, "log"))))
	s.End(t)
	testsupport.Must(t, os.RemoveAll(filepath.Join(running, "log")))
	testsupport.Must(t, os.CopyFS(left, os.DirFS(running)))
	testsupport.Must(t, os.Remove(filepath.Join(left, "log", "index", "parity-00000000000000000001")))
	return left
}

func TestASingleBrokerCorrectsAFlippedBitInItsLastMessage(t *testing.T) {
	data := killedAfterConfirms(t)
	segment := filepath.Join(data, "log", "wal", "00000000000000000001")
	content, err := os.ReadFile(segment)
	testsupport.Must(t, err)
	content[bytes.Index(content, []byte("the last message"))] ^= 1
	testsupport.Must(t, os.WriteFile(segment, content, 0o600))
	clitest.Run(t, "", "log", "verify", data).Want(t, exit.Damaged, "hint: start the broker")

	s := clitest.ServeAt(t, data)
	clitest.Run(t, "", "consume", "q", "--url", s.AMQP).WantMessages(t, "first\nthe last message\n").Want(t, exit.OK)
	s.End(t)
	clitest.Run(t, "", "log", "verify", data).Want(t, exit.OK)
}

func TestASingleBrokerNoticesThatItsLogIsGone(t *testing.T) {
	data := killedAfterConfirms(t)
	testsupport.Must(t, os.RemoveAll(filepath.Join(data, "log")))
	clitest.Run(t, "", "serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").Want(t, exit.Damaged, "the log is missing")
}

func TestLostEntriesHaveAnExitCodeAndARemedy(t *testing.T) {
	for cause, remedy := range map[error]string{
		broker.ErrLostEntries: "mirrormq replace", broker.ErrDiverged: "mirrormq recover", broker.ErrDefinitionsLost: broker.LostDefinitionsFile,
		errors.Join(log.ErrDamaged, broker.ErrNoReplay): "mirrormq recover --data DIR",
	} {
		if code, hint := startAdvice(fmt.Errorf("group 1: %w", cause)); code != exit.Damaged || !strings.Contains(hint, remedy) {
			t.Errorf("%v gives the exit code %d and the hint %q, want %d and %q", cause, code, hint, exit.Damaged, remedy)
		}
	}
}

func TestALostBrokerIsNotToldToVoteAcrossTheSites(t *testing.T) {
	_, hint := startAdvice(broker.ErrLost)
	testsupport.ExpectText(t, "the hint", hint, "--standby")
}

func TestASingleBrokerRefusesToStartWithoutItsStreams(t *testing.T) {
	data, away := t.TempDir(), filepath.Join(t.TempDir(), "streams")
	streams := filepath.Join(data, "streams")
	s := clitest.ServeAt(t, data)
	clitest.Run(t, "", "queue", "declare", "s", "--type", "stream", "--url", s.AMQP).Want(t, exit.OK)
	clitest.Run(t, "", "publish", "s", "first", "--url", s.AMQP).Want(t, exit.OK)
	s.End(t)
	expectRefusal := func() {
		t.Helper()
		clitest.Run(t, "", "serve", "--data", data, "--amqp", "127.0.0.1:0", "--http", "-").
			Want(t, exit.Damaged, "a stream's files are missing from "+streams, broker.LostStreamsFile)
	}
	testsupport.Must(t, os.Rename(streams, away))
	expectRefusal()
	testsupport.Must(t, os.Rename(away, streams))
	s = clitest.ServeAt(t, data)
	clitest.Run(t, "", "consume", "s", "--offset", "first", "--url", s.AMQP).WantMessages(t, "first\n")
	s.End(t)

	testsupport.Must(t, os.RemoveAll(streams))
	testsupport.Must(t, os.WriteFile(filepath.Join(data, broker.LostStreamsFile), nil, 0o600))
	clitest.ServeAt(t, data).End(t)
	s = clitest.ServeAt(t, data)
	clitest.Run(t, "", "publish", "s", "second", "--url", s.AMQP).Want(t, exit.OK)
	clitest.Run(t, "", "consume", "s", "--offset", "first", "--url", s.AMQP).WantMessages(t, "second\n")
	s.End(t)

	testsupport.Must(t, os.RemoveAll(streams))
	testsupport.Must(t, os.Mkdir(streams, 0o700)) // a mount point
	expectRefusal()
}

func TestABackupReplacesNoFileWhileALossIsNamed(t *testing.T) {
	data, file := killedAfterConfirms(t), filepath.Join(t.TempDir(), "nightly")
	segment := filepath.Join(data, "log", "wal", "00000000000000000001")
	content, err := os.ReadFile(segment)
	testsupport.Must(t, err)
	testsupport.Must(t, os.WriteFile(segment, bytes.Replace(content, []byte("the last message"), make([]byte, 16), 1), 0o600))
	testsupport.Must(t, os.WriteFile(file, []byte("earlier"), 0o600))

	_, api := clitest.StartBrokerIn(t, data)
	if r := clitest.Run(t, "", "status", "--api", api); !strings.Contains(r.Stdout, "DAMAGED") {
		t.Errorf("status prints\n%s\nwant DAMAGED in it", r.Stdout)
	}
	clitest.Run(t, "", "backup", file, "--api", api).Want(t, exit.Damaged, file+".with-gaps: 1 message", "a part of the log was unreadable")
	clitest.Run(t, "", "backup", "-", "--queue", "q", "--api", api).Want(t, exit.Damaged)
	if kept, err := os.ReadFile(file); string(kept) != "earlier" {
		t.Errorf("the earlier file has %.20q (error: %v), want it unchanged", kept, err)
	}
	testsupport.Must(t, os.RemoveAll(filepath.Join(data, "log", "damaged")))
	clitest.Run(t, "", "backup", file, "--api", api).Want(t, exit.OK)
}

package apicommands_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestQueueSetRaisesALimitAndSaysWhereEachValueComesFrom(t *testing.T) {
	run := startShell(t)
	const declare = "queue declare q --max-length 2 --ttl 1h --overflow drop-head"
	for _, line := range []string{declare, "policy set p ^q$ --expires 1d", "policy set cap ^q$ --operator --max-length 3 --max-length-bytes 1MB"} {
		run(line).Want(t, exit.OK)
	}
	run("queue set q --max-length 5 --off ttl").Want(t, exit.OK, `queue "q" has the overrides --max-length 5 --off message-ttl`)
	run("publish q m --count 9").Want(t, exit.OK)
	run(declare).Want(t, exit.OK, "5 messages")
	testsupport.ExpectText(t, "queue show", oneLine(run("queue show q").Stdout), "IN FORCE VALUE FROM expires 86400000 policy max-length 5 override "+
		`max-length-bytes 1000000 operator policy message-ttl off override overflow "drop-head" argument`)
	run("policy set p ^q$ --max-length 1").Want(t, exit.OK, "max-length has no effect on 1 queue (q keeps 5): an override wins")
	wantField(t, run("queue set q --unset max-length --json"), "overrides", `{"message-ttl":false}`)
	run(declare).Want(t, exit.OK, "1 message")

	run("queue set q --ack-quorum all").Want(t, exit.OK)
	wantField(t, run("queue show q --json"), "ack_quorum", `"all"`)

	run("queue set q").Want(t, exit.Usage, "at least one setting")
	run("queue set q --unset length").Want(t, exit.Usage, "want the name of a setting")
	run("queue set q --delivery-limit 3").Want(t, exit.Usage, "a queue of type classic has no such setting")
	run("queue set other --ttl 1m").Want(t, exit.NotFound, `there is no queue "other"`)
}

func TestQueueSetWarnsOfAnOverrideWithoutEffect(t *testing.T) {
	run := startShell(t)
	run("queue declare q --transient").Want(t, exit.OK)
	run("queue set q --dead-letter-key k").Want(t, exit.OK, "--dead-letter-key has no effect without --dead-letter")
	run("queue set q --retry all").Want(t, exit.OK, "--retry has no effect without --retry-min")
	run("queue set q --dead-letter typo").Want(t, exit.OK, `there is no exchange "typo"`)
	run("queue set q --ack-quorum all").Want(t, exit.OK, "--ack-quorum has no effect")
	for _, flags := range []string{"--retry disabled", "--retry all --retry-min 1s", "--dead-letter amq.fanout", "--dead-letter-key k", "--off dead-letter"} {
		if r := run("queue set q "+flags).Want(t, exit.OK); strings.Contains(r.Stderr, "warning") {
			t.Errorf("want no warning of %s, got %s", flags, r.Stderr)
		}
	}
}

func TestAPausedQueueInMemoryDeliversNothingUntilItIsResumed(t *testing.T) {
	run := startShell(t)
	run("queue declare q --transient --ttl 1h").Want(t, exit.OK)
	run("queue pause q").Want(t, exit.OK, "message-ttl 3600000 still applies", "its pause end when that broker stops", `queue "q" is paused`)
	run("publish q m").Want(t, exit.OK)
	run("get q").Want(t, exit.Empty, `queue "q" is paused, with 1 ready message`, "mirrormq queue resume q")
	testsupport.ExpectText(t, "queues", oneLine(run("queues --columns name,state,stored").Stdout), "q paused memory")
	testsupport.ExpectText(t, "queue show", run("queue show q").Stdout, "Needs attention: paused")
	run("queue resume q").Want(t, exit.OK)
	run("get q").Want(t, exit.OK).WantMessages(t, "m\n")

	run("queue declare s --type stream").Want(t, exit.OK)
	run("queue pause s").Want(t, exit.Usage, "a stream can't be paused")
}

func TestBackupsAndDefinitionsKeepOverrides(t *testing.T) {
	run := startShell(t)
	saved, exported := filepath.Join(t.TempDir(), "saved"), filepath.Join(t.TempDir(), "exported")
	const declare, remove = "queue declare q --max-length 1", "queue delete q"
	for _, line := range []string{
		declare, "queue set q --max-length 5 --off ttl", "queue pause q", "publish q m --count 4", "backup " + saved, "definitions export " + exported,
	} {
		run(line).Want(t, exit.OK)
	}
	for _, c := range []struct {
		lines            []string
		paused, messages string
	}{
		{[]string{remove, "restore " + saved}, "true", "4"},
		{[]string{remove, declare, "restore " + saved}, "true", "4"},
		{[]string{remove, "definitions import " + exported}, "true", "0"},
		{[]string{remove, declare, "definitions import " + exported}, "null", "0"},
	} {
		for _, line := range c.lines {
			run(line).Want(t, exit.OK)
		}
		shown := run("queue show q --json")
		wantField(t, shown, "overrides", `{"max-length":5,"message-ttl":false}`)
		wantField(t, shown, "paused", c.paused)
		wantField(t, shown, "messages", c.messages)
	}
	run("queue set q --max-length 6").Want(t, exit.OK)
	run("restore "+saved).Want(t, exit.Refused, "has a different override of max-length")
}

func TestOnlyAnAdministratorOverridesAndOnlyAQueuesOwnerPauses(t *testing.T) {
	run := startShell(t)
	clitest.Run(t, `{"users":[{"name":"dev","password":"secret","tags":["policymaker"]}],
		"permissions":[{"user":"dev","vhost":"/","configure":"^mine$","write":".*","read":".*"}],
		"queues":[{"name":"mine","vhost":"/"},{"name":"theirs","vhost":"/"}]}`, "definitions", "import", "-").Want(t, exit.OK)
	t.Setenv("MIRRORMQ_API", "http://dev:secret@"+os.Getenv("MIRRORMQ_API")[strings.LastIndexAny(os.Getenv("MIRRORMQ_API"), "/@")+1:])
	run("queue set mine --max-length 1").Want(t, exit.Refused, "Not administrator user")
	run("queue pause theirs").Want(t, exit.Refused, "access to queue 'theirs'")
	run("queue pause mine").Want(t, exit.OK)
}

func TestOnlyAnAdministratorHoldsTheFormatLevel(t *testing.T) {
	run := startShell(t)
	importText(t, `{"users":[{"name":"dev","password":"secret","tags":["policymaker","monitoring"]}]}`).Want(t, exit.OK)
	run("upgrade hold").Want(t, exit.OK, "this hold opens no way back")
	asDev := " --api http://dev:secret@" + os.Getenv("MIRRORMQ_API")[strings.LastIndexAny(os.Getenv("MIRRORMQ_API"), "/@")+1:]
	run("upgrade hold"+asDev).Want(t, exit.Refused, "Not administrator user")
	run("upgrade finish"+asDev).Want(t, exit.Refused, "Not administrator user")
	testsupport.ExpectText(t, "status", run("status").Stdout, "the level is held for the next upgrade")
	run("upgrade finish").Want(t, exit.OK, "is not held")
}

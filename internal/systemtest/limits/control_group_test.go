package limits

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The other tests do without a control group if they get none, so only this one shows that groups work here.
// Both groups exist at once, and the one for the CPU comes first: cgroup v2 accepts that controller in a
// group with processes, but then refuses everything else.
func TestControlGroupsEnforceTheirLimits(t *testing.T) {
	systemtest.Suite(t)
	cpu, memory := controlGroup(t, "cpu"), controlGroup(t, "memory")

	testsupport.Must(t, cpu.LimitCPU(0.1, 100*time.Millisecond))
	if err := runIn(cpu, `until grep -q 'nr_throttled [1-9]' "$0/cpu.stat"; do ((SECONDS < 60)); done`); err != nil {
		t.Errorf("a busy loop should be throttled within a minute: %v", err)
	}

	testsupport.Must(t, memory.LimitMemory(16<<20))
	testsupport.Must(t, runIn(memory, "exec dd if=/dev/zero of=/dev/null count=1 bs=1M"))
	if err := runIn(memory, "exec dd if=/dev/zero of=/dev/null count=1 bs=64M"); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("a process that fills 64 MiB in a group of 16 MiB ended with the error %v, want it killed", err)
	}
}

func controlGroup(t *testing.T, controller string) systemtest.ControlGroup {
	t.Helper()
	group, err := systemtest.NewControlGroup(t, controller)
	if err != nil {
		testsupport.Impossible(t, "this machine gives no control group: "+err.Error())
	}
	return group
}

// runIn runs a script in a group. The script finds the group's directory in $0.
func runIn(group systemtest.ControlGroup, script string) error {
	return exec.Command("bash", "-ec", `echo $$ >"$0/cgroup.procs"; `+script, group.Dir).Run()
}

package launch

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// odd is a fake program whose member b2 behaves differently from the others.
type odd struct {
	fake
	second    string
	noCluster error     // the result of odd.formed
	told      *[]Config // odd.formed stores its argument here
}

func (o odd) command(path string, c Config) (*exec.Cmd, error) {
	if c.name == "b2" {
		o.how = o.second
	}
	return o.fake.command(path, c)
}

func (o odd) formed(_ context.Context, all []Config) error {
	*o.told = all
	return o.noCluster
}

func TestAClusterServesWithAllItsMembers(t *testing.T) {
	dir, told := t.TempDir(), []Config(nil)
	c, err := StartCluster(within(t, 30*time.Second), odd{fake{"serves", nil}, "serves", nil, &told}, Config{Dir: dir}, 3)
	if err != nil {
		t.Fatal(err)
	}
	urls := c.URLs()
	slices.Sort(urls)
	if len(slices.Compact(urls)) != 3 || len(c.PIDs()) != 3 {
		t.Errorf("the URLs are %v, want 3 distinct URLs and 3 processes", urls)
	}
	for i, config := range told {
		if config.secret != told[0].secret || config.epmdPort != told[0].epmdPort || len(config.members) != 3 ||
			config.members[i].peerPort != config.peerPort || config.name != config.members[i].name {
			t.Errorf("the configuration is %+v, want it to agree with the other members", config)
		}
		if _, err := os.Stat(filepath.Join(dir, config.name, "output.log")); err != nil {
			t.Error(err)
		}
	}
	if err := c.Stop(within(t, 30*time.Second)); err != nil {
		t.Error(err)
	}
	for _, b := range c.Brokers {
		if b.State() == nil {
			t.Errorf("%s still runs after Stop", b.Config.name)
		}
	}
}

func TestStartClusterStopsAllMembersIfOneExits(t *testing.T) {
	var cleaned atomic.Int32
	var told []Config
	_, err := StartCluster(within(t, 30*time.Second), odd{fake{"serves", &cleaned}, "ends", nil, &told}, Config{Dir: t.TempDir()}, 3)
	if err == nil || !strings.Contains(err.Error(), "no disk today") {
		t.Errorf("got %v, want an error with the failed member's output", err)
	}
	if cleaned.Load() < 3 {
		t.Errorf("%d members were cleaned up, want 3", cleaned.Load())
	}
}

func TestMembersThatFormNoClusterAreKilled(t *testing.T) {
	var cleaned atomic.Int32
	var told []Config
	split := errors.New("the brokers disagree about the members")
	_, err := StartCluster(within(t, 30*time.Second), odd{fake{"serves", &cleaned}, "serves", split, &told}, Config{Dir: t.TempDir()}, 3)
	if !errors.Is(err, split) || cleaned.Load() < 3 {
		t.Errorf("StartCluster returned %v after %d cleanups, want the error from odd.formed and at least 3 cleanups", err, cleaned.Load())
	}
}

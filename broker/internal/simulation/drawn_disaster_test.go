package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// A seed draws the sites' sizes, a sickness, a moment, and the brokers that are lost at that moment. An operator then
// follows the manual and the commands' advice, and must reach one site that serves.
func TestAnyDisasterEndsWithOneServingSite(t *testing.T) {
	eachSiteSeed(t, 5, func(t *testing.T, seed uint64) {
		if seed%5 < 3 { // TestAPromotedStandbyHasAllUpToItsTime has these moments too.
			skipInPart(t)
		}
		standbys := 1 + int(seed/5%2)
		p := sitesPlan(standbys + 1)
		p.founders = 3 + 2*int(seed/10%2)
		playDisasterOf(t, seed, p, standbys, func(d *disaster) []func() error {
			o := &rescue{disaster: d, directory: t.TempDir()}
			moments := []func() error{d.justWait, d.moveQueue, d.catchUpSlowly, o.switchInPart, o.promoteInPart}
			return []func() error{o.sicken, moments[seed%5], o.strike, o.followAdvice, o.checkOneSite, o.judge}
		})
	})
}

// rescue is the operator of a disaster.
type rescue struct {
	*disaster
	directory   string // for the files of a recovery
	request     apitypes.PromoteRequest
	serving     *host
	isRecovered bool
}

// survivors returns the hosts whose brokers may run.
func (o *rescue) survivors() []*host {
	return slices.DeleteFunc(slices.Concat(o.active, o.standby), func(h *host) bool { return h.removed.Load() })
}

func (o *rescue) sicken() error {
	if o.Chance(2) {
		s := stage.Pick(o.Actor, []sickness{slowLinks(600 * time.Millisecond), lossyLinks(5), slowSyncs(200 * time.Millisecond), starvation(20 * time.Millisecond)})
		victim := stage.Pick(o.Actor, o.active)
		o.Fault("%s has %s", victim.Name, s.name)
		s.begin(victim)
		o.Rest(0, 5*time.Second)
	}
	return nil
}

func (o *rescue) switchInPart() error {
	err := o.beginSwitch()
	o.Rest(0, 4*time.Second)
	return err
}

// promoteInPart loses the active site, and ends at any step of the first standby's promotion.
func (o *rescue) promoteInPart() error {
	promote := func() error { return o.promoteAs(o.standby[0], o.request) }
	err := errors.Join(o.loseSite(), o.await("the promotion", promote))
	o.Rest(0, stage.Pick(o.Actor, []time.Duration{50 * time.Millisecond, 5 * time.Second}))
	return err
}

// strike burns any subset of the brokers but all. The others may lose their power for a moment.
func (o *rescue) strike() error {
	hosts := o.survivors()
	spared := stage.Pick(o.Actor, hosts)
	for _, h := range hosts {
		switch {
		case h != spared && o.Chance(2):
			o.Fault("%s is lost for good", h.Name)
			h.burn()
		case o.Chance(4):
			h.losePower()
		}
	}
	o.wait(10 * time.Second)
	return nil
}

func (o *rescue) followAdvice() error {
	for end := o.World.Now() + 3*time.Minute; o.World.Now() < end; o.wait(2 * time.Second) {
		if i := slices.IndexFunc(o.survivors(), o.servesAll); i >= 0 {
			o.serving = o.survivors()[i]
			return nil
		}
		if err := o.takeStep(); err != nil {
			return err
		}
	}
	return errors.New("BROKEN PROMISE: the manual and the commands lead to no serving site")
}

// servesAll reports whether a broker is ready, no switch is under way, and each group takes a message.
func (o *rescue) servesAll(h *host) bool {
	v, err := o.status(h)
	lacksLeader := func(g apitypes.ClusterGroup) bool { return g.Leader == "" }
	if err != nil || o.readiness(h) != nil || len(v.Switching) > 0 || slices.ContainsFunc(v.Groups, lacksLeader) {
		return false
	}
	if isStandby(h, v) { // A switch has just ended, and the broker is about to restart in its new role.
		return false
	}
	return o.withChannel(h, func(channel *amqp091.Channel) (err error) {
		for _, queue := range disasterQueues {
			_, counting := channel.QueueDeclarePassive(queue, true, false, false, false, nil)
			err = errors.Join(err, counting)
		}
		return err
	}) == nil
}

func isStandby(h *host, v apitypes.Cluster) bool {
	return slices.ContainsFunc(v.Standbys, func(b apitypes.Standby) bool { return b.Name == h.Name })
}

// takeStep does what the manual says next: it promotes a standby if there is one, and otherwise removes the lost brokers.
func (o *rescue) takeStep() error {
	var answers []string
	for _, h := range o.survivors() {
		v, err := o.status(h)
		if err == nil && isStandby(h, v) {
			answers = append(answers, fmt.Sprint(o.promoteAs(h, o.request)))
		} else {
			answers = append(answers, o.removeLost(h, v)...)
		}
		if slices.Contains(answers, "<nil>") {
			break
		}
	}
	o.History.Note("the operator reads: %q", answers)
	says := func(advice string) bool {
		return slices.ContainsFunc(answers, func(answer string) bool { return strings.Contains(answer, advice) })
	}
	o.request.Force = o.request.Force || says("give --force")
	o.request.AbandonSite = o.request.AbandonSite || says("--abandon-site")
	switch {
	case says("<nil>"), says("give --force"), says("give --abandon-site"), says("try again in"), says("promote that standby"):
	case says("mirrormq recover"):
		return o.recover()
	}
	return nil
}

// removeLost returns what a broker answers to the removal of the brokers that it misses. The manual speaks for a broker
// that has lost its majority or its promoted standby, and so can't answer.
func (o *rescue) removeLost(h *host, v apitypes.Cluster) (answers []string) {
	isLost := func(b apitypes.Broker) bool { return b.Name != h.Name && o.hostNamed(b.Name).removed.Load() }
	lost := slices.DeleteFunc(slices.Clone(v.Brokers), func(b apitypes.Broker) bool { return !isLost(b) })
	voters := slices.DeleteFunc(slices.Clone(v.Brokers), func(b apitypes.Broker) bool { return b.State == "standby" })
	lostVoters := slices.DeleteFunc(slices.Clone(voters), func(b apitypes.Broker) bool { return !isLost(b) })
	if o.takeover.Broker != "" && o.hostNamed(o.takeover.Broker).removed.Load() && o.asideAt(h) != "" {
		return []string{"the manual: the promoted standby is lost, so run mirrormq recover in the directory before-TIME"}
	}
	if len(lostVoters) > 0 && 2*len(lostVoters) >= len(voters) {
		return []string{"the manual: the majority is lost, so promote a standby, or else run mirrormq recover"}
	}
	hasStandby := slices.ContainsFunc(v.Standbys, func(b apitypes.Standby) bool { return !o.hostNamed(b.Name).removed.Load() })
	for _, b := range v.Standbys { // A switch waits for each standby, so the command's advice names the lost ones too.
		if standby := (apitypes.Broker{Name: b.Name}); len(v.Switching) > 0 && isLost(standby) {
			lost = append(lost, standby)
		}
	}
	for _, b := range lost {
		err := o.APIAt(h.Broker, http.MethodPost, "cluster/remove", stage.Object{"broker": b.Name}, nil)
		if err == nil {
			continue
		}
		answer := err.Error()
		if hasStandby {
			answer, _, _ = strings.Cut(answer, "if no standby is left")
		}
		answers = append(answers, answer)
	}
	return answers
}

func (o *rescue) asideAt(h *host) string {
	disk, _ := h.now()
	mount := disk.Mount()
	defer mount.Detach()
	return asideOf(mount)
}

// recover stops all brokers, and continues with the first whose data the command takes.
func (o *rescue) recover() (err error) {
	survivors := o.survivors()
	for _, h := range survivors {
		h.removed.Store(true)
		h.kill()
	}
	o.wait(time.Second)
	for _, h := range survivors {
		if err = o.recoverAt(h); err == nil {
			o.isRecovered = true
			h.removed.Store(false)
			h.switchOn()
			return nil
		}
	}
	return fmt.Errorf("BROKEN PROMISE: the advice leads to a recovery, which fails: %w", err)
}

func (o *rescue) recoverAt(h *host) error {
	o.History.Note("the operator recovers %s", h.Name)
	source := "/data"
	if aside := o.asideAt(h); aside != "" {
		source = aside
	}
	return recoverCopy(h, source, o.directory)
}

// recoverCopy runs the command on a copy of a broker's files, because it needs a real directory. The host gets the result.
func recoverCopy(h *host, source, directory string) error {
	real := filepath.Join(directory, h.Name)
	disk, _ := h.now()
	if err := copyTree(disk.Mount(), source, files.OS, real); err != nil {
		return err
	}
	s, err := broker.OpenSurvivor(real, h.Name)
	if err != nil {
		return err
	}
	if err := errors.Join(s.Begin(""), s.Close()); err != nil {
		return err
	}
	h.insertDisk()
	disk, _ = h.now()
	return copyTree(files.OS, real, disk.Mount(), "/data")
}

func copyTree(from files.System, source string, to files.System, target string) error {
	info, err := from.Stat(source)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		content, err := files.ReadFile(from, source)
		return errors.Join(err, files.WriteAtomically(to, target, content))
	}
	children, err := from.ReadDir(source)
	err = errors.Join(err, to.MkdirAll(target, 0o700))
	for _, child := range children {
		err = errors.Join(err, copyTree(from, source+"/"+child.Name(), to, target+"/"+child.Name()))
	}
	return err
}

func (o *rescue) checkOneSite() error {
	o.isOver.Store(true)
	o.wait(5 * time.Second)
	chosen, err := o.status(o.serving)
	for _, h := range o.survivors() {
		if v, _ := o.status(h); h.serves() && v.ID != chosen.ID {
			return fmt.Errorf("BROKEN PROMISE: %s and %s serve in two clusters", h.Name, o.serving.Name)
		}
	}
	return err
}

// judge demands no message after a recovery, because the manual promises none.
func (o *rescue) judge() error {
	o.History.Note("%s serves; promoted: %q, recovered: %v", o.serving.Name, o.takeover.Broker, o.isRecovered)
	if o.isRecovered {
		return nil
	}
	return o.judgeAt(o.serving)
}

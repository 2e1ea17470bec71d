package topology

import "testing"

func TestTheStepsOfAReplacedHoldAreRefused(t *testing.T) {
	d := newDriver(t)
	d.do(AppendRaiseFormatLevel(nil, HoldEpochLevel))
	q := d.queue("q")
	here, held, there := q.Home(), Home{Group: q.Group, Next: 2}, Home{Group: 2, Former: q.Group}
	first := d.do(AppendRelocationStep(nil, q.ID, 0, here, held)).Queue.Epoch
	d.expectCode(AppendRelocationStep(nil, q.ID, first, held, here), OK)
	d.expectCode(AppendRelocationStep(nil, q.ID, 0, here, held), Missing)
	second := d.do(AppendRelocationStep(nil, q.ID, first, here, held)).Queue.Epoch
	d.restart()
	for _, to := range []Home{there, here, held} {
		d.expectCode(AppendRelocationStep(nil, q.ID, first, held, to), Missing)
		d.expectCode(appendRelocateQueue(nil, q.ID, held, to), Missing)
	}
	d.expectCode(AppendRelocationStep(nil, q.ID, second, held, there), OK)
	d.restart()
	now := d.state.QueueByID(q.ID)
	if now.Home() != there || now.Epoch != second || now.Stepped != 1 || now.PlaceBeforeEpochs() != q.PlaceBeforeEpochs() {
		t.Errorf("the restored queue is %+v, want it switched at the time 1, with the epoch %d and its first place", now, second)
	}
}

func TestAHoldFromBeforeEpochsCanOnlyBeReleased(t *testing.T) {
	d := newDriver(t)
	q := d.queue("q")
	here, held := q.Home(), Home{Group: q.Group, Next: 2}
	d.expectCode(appendRelocateQueue(nil, q.ID, here, held), OK)
	d.do(AppendRaiseFormatLevel(nil, HoldEpochLevel))
	d.restart()
	d.expectCode(appendRelocateQueue(nil, q.ID, held, Home{Group: 2, Former: q.Group}), Missing)
	d.expectCode(appendRelocateQueue(nil, q.ID, held, here), OK)
	d.expectCode(appendRelocateQueue(nil, q.ID, here, held), Missing)
}

package simulation

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Without faults there is no gap, so each story must be complete.
func TestStoriesAgreeWithTheLedger(t *testing.T) {
	others := slices.DeleteFunc(slices.Clone(troupes), causesGaps)
	play(t, 1, plan{
		founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond,
		gap: time.Second, storm: 3 * time.Second, troupes: others, observed: true,
	})
}

// causesGaps is true for stream clients, because a trace counts their compressed batches as gaps.
func causesGaps(troupe stage.Troupe) bool { return troupe.Name == "stream" }

func (r *run) judgeStories() error {
	if !r.plan.observed {
		return nil
	}
	r.wait(time.Second) // The last steps reach the stream.
	var stories []apitypes.Story
	page := apitypes.Stories{Before: new(uint64)}
	for page.Before != nil {
		path := "message-traces/%2F/all/stories?count=100&before=" + fmt.Sprint(*page.Before)
		err := r.await("the stories", func() error {
			page = apitypes.Stories{}
			return r.APIAt(r.servingHost().Broker, http.MethodGet, path, nil, &page)
		})
		if err != nil {
			return err
		}
		stories = append(stories, page.Stories...)
	}
	if len(page.Gaps) > 0 && r.Faults() == 0 && !slices.ContainsFunc(r.plan.troupes, causesGaps) {
		return fmt.Errorf("the trace has the gaps %+v, want none in a run without faults", page.Gaps)
	}
	r.Ledger.JudgeStories(stories, page.Gaps)
	return nil
}

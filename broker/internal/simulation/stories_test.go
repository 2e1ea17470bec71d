package simulation

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Without faults there is no gap, so each story must be complete.
func TestStoriesAgreeWithTheLedger(t *testing.T) {
	// The compressed batches of stream clients count as gaps.
	others := slices.DeleteFunc(slices.Clone(troupes), func(troupe stage.Troupe) bool { return strings.Contains(troupeName(troupe), "stream") })
	play(t, 1, plan{
		founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond,
		gap: time.Second, storm: 3 * time.Second, troupes: others, observed: true,
	})
}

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
	r.Ledger.JudgeStories(stories, len(page.Gaps) > 0)
	return nil
}

package broker

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// AskConnected implements lanes.Backbone. These brokers have no founding phase, so none answers.
func (*simBackbone) AskConnected(ctx context.Context, _ backbone.Question) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

package testcluster

import "context"

// Ready asks /readyz once. The error has the broker's reason.
func (b *Broker) Ready(ctx context.Context) error { return b.get(ctx, "/readyz", nil) }

package client

// flush calls ConsumerConfig.Flush, if that is set.
func (k *consumer) flush() error {
	if k.config.Flush == nil {
		return nil
	}
	return readable(k.config.Flush())
}

// stop cancels a subscription for good. The acks of an open batch go first, because the cancel may delete an
// auto-delete queue, or keep it if it still holds messages.
func (k *consumer) stop(s *subscription) {
	if k.config.Flush != nil && k.flush() == nil { // The last flush reports an error.
		s.awaitSent()
	}
	s.cancel()
}

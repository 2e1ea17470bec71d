//go:build !linux

package files

func avoidCopyOnWrite(string) error { return nil }

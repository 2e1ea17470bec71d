//go:build !unix

package processors

func reexec() {}

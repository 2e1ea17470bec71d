package replicate

import (
	"context"
	"fmt"
	"log/slog"
)

// raftLogger passes raft's log lines to slog. The raft library logs every election step at level info.
// raftLogger lowers these lines to level debug, since operators can see the roles in Status. It also lowers raft's
// warnings to level info, and drops raft's debug lines.
type raftLogger struct{ to *slog.Logger }

// contradiction is the panic value when raft finds that a message contradicts the local log.
// Node.recoverRaft turns the panic into errFailed.
type contradiction string

func (c contradiction) Error() string { return string(c) }

func (l raftLogger) print(level slog.Level, v []any) {
	if l.to.Enabled(context.Background(), level) {
		l.to.Log(context.Background(), level, fmt.Sprint(v...))
	}
}

func (l raftLogger) printf(level slog.Level, format string, v []any) {
	if l.to.Enabled(context.Background(), level) {
		l.to.Log(context.Background(), level, fmt.Sprintf(format, v...))
	}
}

func (l raftLogger) Debug(...any)                {}
func (l raftLogger) Debugf(string, ...any)       {}
func (l raftLogger) Info(v ...any)               { l.print(slog.LevelDebug, v) }
func (l raftLogger) Infof(f string, v ...any)    { l.printf(slog.LevelDebug, f, v) }
func (l raftLogger) Warning(v ...any)            { l.print(slog.LevelInfo, v) }
func (l raftLogger) Warningf(f string, v ...any) { l.printf(slog.LevelInfo, f, v) }
func (l raftLogger) Error(v ...any)              { l.print(slog.LevelError, v) }
func (l raftLogger) Errorf(f string, v ...any)   { l.printf(slog.LevelError, f, v) }
func (l raftLogger) Fatal(v ...any)              { panic(contradiction(fmt.Sprint(v...))) }
func (l raftLogger) Fatalf(f string, v ...any)   { panic(contradiction(fmt.Sprintf(f, v...))) }
func (l raftLogger) Panic(v ...any)              { panic(contradiction(fmt.Sprint(v...))) }
func (l raftLogger) Panicf(f string, v ...any)   { panic(contradiction(fmt.Sprintf(f, v...))) }

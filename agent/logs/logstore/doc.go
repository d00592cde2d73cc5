// Package logstore keeps logs on a node's disk, compressed and within a budget of size and age, and searches them. It
// does not know where lines come from: agent/logs/tasklog copies those of tasks from the engine.
//
// A series is the log of one source, and only grows. It is stored in segments: files of zstd frames, which zstdcat
// reads as "TIME STREAM TEXT". Skippable frames hold the index. The first one of a file has the source, the times and
// the valid length, and is rewritten only after the lines are on the disk, so a crash needs no recovery. One before
// each frame of lines has its times and size, so a search decompresses only the frames that it needs. The memory of a
// Store depends on the number of files, which is limited.
//
// Any goroutine may append and search. Run deletes what has become too old.
//
// Start with store.go. segment.go has the format of a file, and view.go a search.
package logstore

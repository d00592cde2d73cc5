// Package server is the page of `meshswarm dashboard`, and its server. The server runs in the command's process and
// listens on this machine's loopback only. It is a client of the managers' API like every other command, so it can do
// what its user can do and no more. Nodes never run it: the package has nothing to initialize.
//
//   - server.go has the routes. guard.go checks Host, Origin and the session, and sets the content security policy. A
//     link carries a single-use token, which is exchanged for a session key (sessions.go).
//   - assets.go serves the directory page, which is embedded: plain ES modules, without libraries.
//   - watcher.go reads the swarm while a page is open, and switches to the next manager if one is lost. read.go reads
//     it once, through agent/api/allowlist, and rows.go turns the objects into what the page shows. runs.go does
//     so for the runs of jobs, and safety.go for what a disaster would cost.
//   - A snapshot is tables of rows in JSON (snapshot.go). stream.go sends each page the rows that differ from the
//     snapshot that it has. A slow page skips snapshots, so nothing waits for it.
//   - lookup.go passes on the answers that only one view needs: history, volumes, the scheduler's explanation.
//     search.go searches the logs and the requests that the nodes keep.
//   - actions.go turns what the page asks for into a command line, which Config.Commands runs. Logs work the same way.
//     terminal.go connects a WebSocket to a command in a task. Its terminal is emulated here (terminal_screen.go), and
//     the page gets the rows that change (terminal_frame.go).
//
// The page never names a path of the API, a flag or a file.
//
// Run has two goroutines, the listener's and the watcher's, which follows a manager's events in a third one. Each
// request has its own. Snapshots never change, so they are shared without a lock.
//
// In the directory page, app.js is the entry point, session.js and store.js keep the connection and the tables, and
// texts.js has all the wording. views has a file for each address, and parts has their components. template.js and
// ui.js render them.
//
// A new view is a file in page/views, with the fields that it needs in rows.go and in the allowlist. A new action gets
// its command line in actions.go, and the roles that may run that command get its button. The whole page must stay
// below 100 KB on the wire (go test ./cmd/internal/dashboard/server -run PageSize -v). The browser tests are in
// integration/monitoring.
package server

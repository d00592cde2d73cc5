package reason

import "testing"

// The texts are literals, because they are those in stored data.
func TestFromText(t *testing.T) {
	const unhealthy = "task: non-zero exit (137): dockerexec: unhealthy container: the "
	const inTheWay = "; a task stops first where it holds the host-mode port or the resources that the new one needs"
	for _, tt := range []struct {
		text  string
		want  Reason
		note  Note
		cause string
	}{
		{text: "started"},
		{text: "prepared", want: Reason{Code: Step}},
		{text: "unreachable", want: Reason{Code: Unreachable}},
		{text: "unreachable: node b is down; it may still be running there"},
		{text: "does not listen on port 80, but on 8080", want: Reason{Code: NotServing, Port: 80}},
		{
			text: "is not healthy yet: the health check exited with 1: no", want: Reason{Code: NotHealthyYet},
			cause: "health check exited with 1: no",
		},
		{text: "task: non-zero exit (3)", want: Reason{Code: Exited}},
		{text: "task: non-zero exit (137): out of memory", want: Reason{Code: Killed}},
		{
			text: unhealthy + "health check exited with 1: no; it was not healthy once in 5m0s",
			want: Reason{Code: NeverHealthy}, cause: "health check exited with 1: no; it was not healthy once in 5m0s",
		},
		{text: "its machine restarted", want: Reason{Code: Interrupted}},
		{text: "it was stopped with its machine or its container engine", want: Reason{Code: Interrupted}},
		{text: "pre_stop failed: exit code 1", want: Reason{Code: PreStopFailed}},
		{
			text: "a task does not listen on port 81, which its new site needs",
			want: Reason{Code: SiteUnserved, Port: 81},
		},
		{text: "waiting for pre_start", want: Reason{Code: HookRuns}},
		{
			text: "update paused due to failure of pre_start task t1", want: Reason{Code: HookFailed, ID: "t1"},
			cause: "failure of pre_start task t1",
		},
		{
			text: "update rolled back due to failure of pre_start of service db", want: Reason{Code: HookFailed},
			cause: "failure of pre_start of service db",
		},
		{
			text: "update rolled back due to failure or early termination of task t2" + inTheWay,
			want: Reason{Code: TaskFailed, ID: "t2"}, note: NoteInTheWay,
			cause: "failure or early termination of task t2" + inTheWay,
		},
		{text: "task t3, which was not running after 5m0s", want: Reason{Code: TaskFailed, ID: "t3"}},
		{text: "secret s taken back due to failure of pre_start task t4", want: Reason{Code: HookFailed, ID: "t4"}},
		{text: "update paused because 2 of 3 tasks were not running after 5m0s"},
		{text: "update in progress" + inTheWay, note: NoteInTheWay},
		{text: "no container can start there: forbidden", want: Reason{Code: NoStart}},
		{text: "shares its identity with another machine: it runs at 10.0.0.1", want: Reason{Code: Cloned}},
		{text: "before the pre_start hooks of db", want: Reason{Code: BeforeChange}},
		{text: "before db ran postgres:17", want: Reason{Code: BeforeChange}},
		{text: "before the restore of 7f3a", want: Reason{Code: BeforeRestore, ID: "7f3a"}},
		{text: "warning: incomplete log stream: node b is not available", want: Reason{Code: LogsOutOfReach}},
	} {
		m := FromText(tt.text)
		if m.Reason != tt.want || m.Note != tt.note || m.Cause().String() != tt.cause {
			t.Errorf("%q: %+v, note %q, cause %q", tt.text, m.Reason, m.Note, m.Cause())
		}
	}
}

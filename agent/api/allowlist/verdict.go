package allowlist

// Verdict is the list for the leader's verdict on a service.
const Verdict List = `ServiceID Service Since SpecVersion Ready Failure{Kind Message:t Task Cause:f} Warnings:f Text:f
	StackState PerNode Job Scheduled Hook:f Rollback:t Running Completed Wanted Concurrent Monitor =Reasons
	Tasks{Slot Node State DesiredState Message:t Err:t =Reasons}`

package state

func init() {
	unreleased["deploy Record.Paths"] = "agent/manager/control drops it without feature.CheckoutFiles"
}

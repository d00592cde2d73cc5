package ownapi

import (
	"testing"

	"github.com/meshswarm/meshswarm/integration/goldentest"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Command lines and managers of released versions understand a node's responses.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "state", goldentest.JSON[StateDigest]())
	goldentest.Check(t, "peers", goldentest.JSON[[]PeerProbe]())
	goldentest.Check(t, "managers", goldentest.JSON[[]ManagerProbe]())
	goldentest.Check(t, "authority", goldentest.JSON[CAProbe]())
	goldentest.Check(t, "engine", goldentest.JSON[EngineAddr]())
	goldentest.Check(t, "machine", goldentest.JSON[Machine]())
	goldentest.Check(t, "doctor", goldentest.JSON[[]Finding]())
	goldentest.Check(t, "disk-usage", goldentest.JSON[DiskUsage]())
	goldentest.Check(t, "pruned", goldentest.JSON[Pruned]())
	goldentest.Check(t, "program", goldentest.JSON[Program]())
	goldentest.Check(t, "volumes", goldentest.JSON[VolumeList]())
	goldentest.Check(t, "imported", goldentest.JSON[Imported]())
	goldentest.Check(t, "snapshots", goldentest.JSON[SnapshotList]())
	goldentest.Check(t, "failover", goldentest.JSON[Failover]())
	goldentest.Check(t, "backup-setting", goldentest.JSON[BackupSetting]())
	goldentest.Check(t, "backup-outcome", goldentest.JSON[BackupOutcome]())
	goldentest.Check(t, "rebalance", goldentest.JSON[RebalanceResponse]())
	goldentest.Check(t, "ingress-move", goldentest.JSON[IngressMove]())
	goldentest.Check(t, "share", goldentest.JSON[ShareRequest]())
	goldentest.Check(t, "rotate", goldentest.JSON[RotateResponse]())
	goldentest.Check(t, "compare", goldentest.JSON[SecretComparison]())
	goldentest.Check(t, "dry-run-request", goldentest.JSON[DryRunRequest]())
	goldentest.Check(t, "dry-run-response", goldentest.JSON[DryRunResponse]())
	goldentest.Check(t, "targets", goldentest.JSON[[]Target]())
	goldentest.Check(t, "down", goldentest.JSON[DownResponse]())
	goldentest.Check(t, "stats", goldentest.JSON[Stats]())
	goldentest.Check(t, "site-authority", goldentest.JSON[SiteAuthority]())
	goldentest.Check(t, "stats-service", goldentest.JSON[ServiceHistory]())
	goldentest.Check(t, "stats-node", goldentest.JSON[NodeHistory]())
	goldentest.Check(t, "webhook-spec", goldentest.JSON[WebhookSpec]())
	goldentest.Check(t, "deploy-spec", goldentest.JSON[DeploySpec]())
	goldentest.Check(t, "deploy-end", goldentest.JSON[DeployEnd]())
	goldentest.Check(t, "deploy-request", goldentest.JSON[DeployRequest]())
	goldentest.Check(t, "stack-check", goldentest.JSON[StackCheck]())
	goldentest.Check(t, "denial", goldentest.JSON[Denial]())
	goldentest.Check(t, "deploy-progress", goldentest.JSON[DeployProgress]())
	goldentest.Check(t, "one-off-spec", goldentest.JSON[OneOffSpec]())
	goldentest.Check(t, "build", goldentest.JSON[Build]())
	goldentest.Check(t, "build-plan", goldentest.JSON[BuildPlan]())
	goldentest.Check(t, "tagged-build", goldentest.JSON[TaggedBuild]())
	goldentest.Check(t, "image-event", goldentest.JSON[ImageEvent]())
	goldentest.Check(t, "files-spec", goldentest.JSON[FilesSpec]())
	goldentest.Check(t, "one-off", goldentest.JSON[OneOff]())
	goldentest.Check(t, "node-check", goldentest.JSON[state.NodeCheck]())
	goldentest.Check(t, "node-findings", goldentest.JSON[state.NodeFindings]())
	goldentest.Check(t, "webhook", goldentest.JSON[Webhook]())
}

package state

import (
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/label"
)

// serviceLabels are the rows of Labels for services. The refusal of an unknown label lists them in this order.
var serviceLabels = label.Table{
	// Containers.
	{
		Key: LabelRuntime, On: label.Service, Needs: feature.Base,
		Syntax:   label.Must(equals(GVisor), `be "gvisor"; without the label, tasks have their node's runtime`),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Passed, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelOwner, On: label.Service, Needs: feature.Base,
		Syntax:   label.Must(isOwner, "be UID or UID:GID in numbers, such as 999:999"),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Passed, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelPreStart, On: label.Service, Needs: feature.Base, Syntax: checkHooks,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Passed, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelPostStart, On: label.Service, Needs: feature.Base, Syntax: checkHooks,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Passed, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelPreStop, On: label.Service, Needs: feature.Base, Syntax: checkHooks,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Passed, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelSecretEnv, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Passed, OneOff: label.Kept,
		Protection: label.Variables, Rollback: label.Reverted,
	},
	{
		Key: LabelSwap, On: label.Service, Needs: feature.Base, Syntax: label.Read(ParseSwap),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Passed, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelSwappiness, On: label.Service, Needs: feature.Base, Syntax: label.Read(ParseSwap),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Passed, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{ // package scope checks each device
		Key: devices.Label, On: label.Service, Needs: feature.Base, Syntax: label.Read(devices.ParseLabel),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Passed, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},

	// Jobs and updates.
	{
		Key: LabelSchedule, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelManual, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelRunTimeout, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelRebalance, On: label.Service, Needs: feature.Base, Syntax: label.OneOf(RebalanceAuto, "off"),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelUpdateOrder, On: label.Service, Needs: feature.Base,
		Syntax:   label.Must(equals(OrderAuto), `be "auto"; --update-order sets the others`),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelProbe, On: label.Service, Needs: feature.Base, Syntax: label.Boolean,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Probes, Rollback: label.Reverted,
	},
	{
		Key: LabelUpdateTimeout, On: label.Service, Needs: feature.Base,
		Syntax:   label.Must(isDurationFrom(MinUpdateTimeout), "be a duration of at least 1s, such as 10m"),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelUpdateSnapshot, On: label.Service, Needs: feature.Base,
		Syntax:   label.OneOf(SnapshotOptional),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelSleep, On: label.Service, Needs: feature.Base,
		Syntax:   label.Must(isDurationFrom(MinSleep), "be a duration of at least 1s, such as 15m"),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},

	// Sites and egress.
	{ // package scope checks each site
		Key: LabelWeb, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Sites, Rollback: label.Reverted,
	},
	{ // package scope checks the entries that do more than narrow
		Key: egress.Label, On: label.Service, Needs: feature.Base, Syntax: label.Parsed(egress.Parse),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Egress, Rollback: label.Reverted,
	},

	// Volumes, their replication and their backups.
	{
		Key: LabelVolumeWait, On: label.Service, Needs: feature.Base,
		Syntax: label.Must(isDurationFrom(0),
			"be a duration such as 10m, or 0s for a service whose volumes hold no data that matters"),
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.WithData,
	},
	{
		Key: LabelVolumeCopies, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeEvery, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeKeep, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumePause, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeFailover, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeMaxAge, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{ // package scope checks the secret
		Key: LabelVolumeOffSite, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeKeepers, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeBefore, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeOffSiteEvery, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeOffSiteKeep, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelVolumeWAL, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Replication, Rollback: label.Stronger,
	},
	{
		Key: LabelSharedBinds, On: label.Service, Needs: feature.Base, Syntax: label.Boolean,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.WithData,
	},
	{
		Key: LabelVolumePlacement, On: label.Service, Needs: feature.Base,
		Syntax:   label.OneOf(VolumesShared, VolumesPerNode),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Volumes, Rollback: label.WithData,
	},
	{
		Key: LabelVolumeBackup, On: label.Service, Needs: feature.Base, Syntax: label.Boolean,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Backup, Rollback: label.Stronger,
	},
	{ // the backup goes to the swarm's store, which no deployer reads
		Key: LabelMountBackup, Suffix: "TARGET", On: label.Service, Needs: feature.Base,
		Syntax:   checkMountBackup,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Backup, Rollback: label.Stronger,
	},

	// Published ports.
	{ // it opens a port no further than no label does
		Key: LabelPublish, Suffix: "PORT/PROTOCOL", On: label.Service, Needs: feature.Base, Syntax: checkPublishAt,
		Items:    map[string]*feature.Feature{AllAddresses: feature.GuardedPorts},
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Dropped,
		Protection: label.Addresses, Rollback: label.Stronger,
	},

	// Virtual IPs.
	{ // package control keeps a deployer's addresses in the networks of its stack
		Key: LabelFixedAddresses, On: label.Service, Needs: feature.FixedAddresses, Syntax: checkFixedAddresses,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Passed, OneOff: label.Dropped,
		Protection: label.FixedAddresses, Rollback: label.Reverted,
	},

	// What Compose projects need.
	{ // the names apply only in the stack's own networks
		Key: LabelAliases, On: label.Service, Needs: feature.Base, Syntax: label.Any,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelHabits, On: label.Service, Needs: feature.Base, Syntax: checkHabits,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelMayFinish, On: label.Service, Needs: feature.Base, Syntax: label.Any,
		Deployer: label.Allowed, Viewer: label.Shown, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelKeepUnnamed, On: label.Service, Needs: feature.Base, Syntax: label.Boolean,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Volumes, Rollback: label.WithData,
	},
	{ // a renewal also puts it on the container, to replace the tasks
		Key: LabelUnnamedGeneration, On: label.Service | label.Container, Needs: feature.Base,
		Syntax:   label.Must(isNumber, "be a number"),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Volumes, Rollback: label.WithData,
	},
	{
		Key: LabelReplaceVolume, On: label.Service, Needs: feature.Base, Syntax: label.Any,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: LabelAllowRemoval, On: label.Service, Needs: feature.Base, Syntax: label.Together,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{ // package scope checks each volume
		Key: LabelLinkedVolumes, On: label.Service, Needs: feature.Base, Syntax: label.Any,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{ // package scope checks each path
		Key: LabelBesidePaths, On: label.Service, Needs: feature.Base, Syntax: label.Must(isBesidePaths, listsPaths),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{ // the backup goes to the swarm's store, which no deployer reads; a rollback merges both lists
		Key: LabelProjectBinds, On: label.Service, Internal: true, Needs: feature.Base,
		Syntax:   label.Must(isProjectBinds, listsPaths),
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Always, Rollback: label.Reverted,
	},
	{
		Key: LabelTemporary, On: label.Service, Internal: true, Needs: feature.Base, Syntax: label.Any,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
	{
		Key: devices.ProblemsLabel, On: label.Service, Internal: true, Needs: feature.Base, Syntax: label.Any,
		Deployer: label.Allowed, Viewer: label.Hidden, Containers: label.Withheld, OneOff: label.Kept,
		Protection: label.Unprotected, Rollback: label.Reverted,
	},
}

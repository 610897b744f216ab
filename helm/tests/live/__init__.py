"""The steps of helm/e2e, which need a Kubernetes cluster.

- cluster: one release, and the commands that act on it.
- api: requests to a node's API port.
- readme: runs the blocks of the chart's README.
- membership: restarts, scaling, lost disks and lost machines.
- documents: changes of the document, its files and the cluster secret.
- changes: mistakes in values, and other ways to deploy.
- backups: scheduled backups, and restores from them.
- storage: an S3 server, and a shell on the backup volume.
- rollbacks: rejected upgrades and failed rollbacks.
- versions: the upgrade from the last release.
- split: moving a customer to a second release.
"""

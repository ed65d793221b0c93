package restorecmd

import "etcd-steward/cmd/steward/internal/command"

// Command returns `steward restore`. With flags and no command, it restores this machine's data directory.
func Command() *command.Spec {
	g := dataDirCommand()
	g.Name, g.Summary = "restore", "restore a whole cluster by plan, or one member offline"
	g.Usage = `steward restore COMMAND [flags] [arguments]
steward restore --to-time TIME [flags]`
	g.Help, g.Details, g.Examples = "The second form is the same as `steward restore data-dir`.", "", nil
	g.Commands = []*command.Spec{
		planCommand(), runCommand(), statusCommand(), rollbackCommand(), dataDirCommand(), verifyCommand(),
		survivorCommand(), kitCommand(),
	}
	return g
}

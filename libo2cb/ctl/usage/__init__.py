"""The help and the arguments of each subcommand. These modules import little, so that --help is quick."""

"""Plans the changes of the setup subcommands. changes.py and config_edit.py serve all of them."""

"""The built-in weighers. `registry` lists them; `weighing` turns their raw weights into scores."""

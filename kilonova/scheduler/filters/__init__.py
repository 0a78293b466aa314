"""The built-in host filters. Each module defines `Filter` objects, which `registry` lists by their Nova names."""

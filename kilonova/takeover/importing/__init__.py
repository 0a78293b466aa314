"""The passes that copy Nova's databases into Kilonova's, with their repairs and checks."""

"""The web framework of Kilonova's APIs: operations, versioned schemas, views, faults and pagination."""

"""doctor's checks, one module per subject. Each turns ``facts.Facts`` into findings; ``table`` lists them."""

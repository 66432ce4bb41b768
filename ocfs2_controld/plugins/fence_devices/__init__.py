"""The plugins that ask the fence devices between fences. The decisions that use their answers are in fence/."""

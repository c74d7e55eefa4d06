// Commands, images and sandboxes. Link covey::process.
#pragma once

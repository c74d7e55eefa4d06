// Durable blobs in a directory or an S3 bucket. Link covey::storage.
#pragma once

#include <covey/storage/backend.hpp>
#include <covey/storage/error.hpp>
#include <covey/storage/store.hpp>

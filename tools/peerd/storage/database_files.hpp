// Recognizes the files of embedded databases. Functions block, and take paths that a job may have replaced with anything.
#pragma once

#include <covey/util/files.hpp>

namespace peerd {

/// Returns true for a database of SQLite or DuckDB. @{
bool is_database_file(int file);
bool begins_database(covey::bytes_view contents);
/// @}

/// The descriptor of an absent file is empty.
struct sqlite_files {
    covey::util::descriptor database, log;
};
/// Returns true if both are SQLite databases with the same pages, once their write-ahead logs are applied. A program that has only read
/// leaves such a pair behind, because it moves the log into the database when it closes that.
bool have_same_pages(const sqlite_files& one, const sqlite_files& other);

}  // namespace peerd

create role bob login; create role "Rea der"; create database "old shop" owner bob template template0 locale 'C'; create database other template template0 encoding 'LATIN1' locale 'C';
alter database "old shop" set timezone='Asia/Tokyo'; comment on database "old shop" is 'x'; grant connect on database "old shop" to "Rea der"; alter role bob in database "old shop" set work_mem='5MB';
\c other
set client_encoding='UTF8'; create table o(s text); insert into o values('é');
\c "old shop"
create extension pg_trgm; create extension file_fdw; create extension pg_stat_statements;
set role bob; create schema s; create table t(id serial primary key, s text not null, b bytea, i int generated always as identity); insert into t(s,b) values (E'\\.\n\\connect other\nALTER TABLE t OWNER TO x;\r\n🐦', '\x00ff');
create view s.v as select * from t; create materialized view mv as select * from t;
create function f() returns trigger language plpgsql as $$ begin
-- it's
return new; end $$; create trigger tr before insert on t for each row execute function f();
create function g(a int) returns int language sql begin atomic select case when a>0 then 1 else 2 end; select 3; end;
create rule r as on delete to s.v do instead (delete from t; notify x);
grant select on t to "Rea der", public; alter default privileges grant select on tables to "Rea der"; alter table t enable row level security; create policy p on t to "Rea der" using (true);
select lo_from_bytea(0,'abc'); reset role; create publication pub for all tables; create server fs foreign data wrapper file_fdw; create user mapping for bob server fs;
create function ev() returns event_trigger language plpgsql as 'begin end'; create event trigger et on ddl_command_end execute function ev(); analyze;

create user bob@'10.%' identified by 'x'; create database `old-shop`; create database other character set latin1; grant all on *.* to bob@'10.%';
use other; create table o (s varchar(9)); insert into o values ('é');
use `old-shop`;
create table t (id int primary key auto_increment, s text, b blob, j json, l varchar(20) character set latin1, c varchar(20) collate utf8mb4_0900_as_cs, d varchar(9) collate utf8mb4_0900_bin, de varchar(9) collate utf8mb4_de_pb_0900_ai_ci, u varchar(36) default (uuid()), g int generated always as (id2+1) virtual, id2 int, h int invisible, k varchar(9) default (concat('a','b')), key ki (id2) invisible, constraint ck check (id2 > 0) not enforced, constraint ck2 check (l <> 'zz')) comment 'COLLATE utf8mb4_0900_ai_ci';
insert into t (s,b,j,l,id2) values ('a\nUSE other;\nDEFINER=`x`@`y` utf8mb4_0900_ai_ci 🐦', x'00ff0d0a275c1a80', '{"a":"é"}', 'é', 1);
create table geo (p point not null srid 4326, spatial key(p)); insert into geo values (st_geomfromtext('point(1 2)',4326));
create table ft (s text, fulltext key f(s) with parser ngram);
create table part (id int) partition by hash(id) partitions 2;
create table log (m text) encryption='N';
create definer=bob@'10.%' view v as select id, s, convert(l using utf8mb4) x from t;
delimiter //
create definer=bob@'10.%' trigger tr after insert on t for each row begin insert into `old-shop`.log values ('it''s; */'); -- don't
end//
create definer=bob@'10.%' function f(a varchar(5)) returns varchar(9) deterministic begin /* c'mon */ return concat(a,'x'); end//
create procedure p() begin select 1; select 2; end//
create event e on schedule every 1 day do delete from log//
